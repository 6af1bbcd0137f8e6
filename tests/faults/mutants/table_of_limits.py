"""Planted bugs in the handling of workers that take long, or return nothing."""

from tests.faults.mutants.table_of_requests import Slips

LIMITS: dict[str, Slips] = {
    "scheduling/attempts.py": {
        "a request gets no time for failovers": (
            "        limits = pool.limits\n        if request.failover_s:",
            "        limits = pool.limits\n        if False:",
        ),
        "a batch gets no time for failovers": (
            "            if request.failover_s:",
            "            if False:",
        ),
        "the cluster's deadline extends the default limit": (
            "request.timeout_s if request.arrival.timeout_s else 0.0",
            "request.timeout_s",
        ),
    },
    "requests/failed_attempts.py": {
        "a handler without a value runs a request again in the same pool": (
            "if is_done or request.arrival.once:",
            "if request.arrival.once:",
        ),
        "a once request that returned None runs again in the same pool": (
            "if is_done or request.arrival.once:",
            "if is_done:",
        ),
        "a reply of None does not set may_have_run": (
            "replace(request.history, may_have_run=True)",
            "request.history",
        ),
    },
    "outcomes/failover.py": {
        "the answer nil hides a later failure of another handler": (
            "replace(request.history, done=None)",
            "replace(request.history, may_have_run=True)",
        ),
        "an error is sent before the killed process has ended": (
            "        if is_ending:\n",
            "        if is_ending and request.runs.refusal is None:\n",
        ),
        "the end of an older process counts for the killed one": (
            "self._awaiting_end.get(worker[:2], {})",
            "next((v for k, v in self._awaiting_end.items() if k[0] == worker.slot), {})",
        ),
        "a request goes on although it has ended while its run was killed": (
            "if request.id in self._core.open_requests:",
            "if True:",
        ),
        "the error of a killed run is forgotten": (
            "            request.record_wait(WaitCause.RUN_ENDING, now)\n",
            "            request.runs.refusal = None\n",
        ),
    },
    "scheduling/wait_timers.py": {
        "the grace runs out while our launcher starts a worker": (
            "is_starting and limits.revive_grace_s is None",
            "is_starting and limits.revive_grace_s == 0",
        ),
        "the answer nil waits for starting workers of pools already asked": (
            "return is_expected and has_unasked_pool(request)",
            "return is_expected",
        ),
    },
    "pools/policies.py": {
        "round robin picks the worker that became idle last": (
            "        idle = pool.idle.values()\n",
            "        idle = reversed(pool.idle.values())\n",
        ),
        "the policy fastest prefers the slowest worker": (
            "key=lambda worker: worker.mean_s)",
            "key=lambda worker: -worker.mean_s)",
        ),
        "the policy fastest never tries a slow worker again": (
            "        other.mean_s *= 0.99\n",
            "        other.mean_s *= 1.0\n",
        ),
    },
    "requests/requests.py": {
        "a run does not unwind if its limit is its deadline": (
            "now + SAME_MOMENT_S if reason is Reason.DEADLINE else -inf",
            "-inf",
        ),
        "a run unwinds long after its deadline": ("SAME_MOMENT_S = 0.1", "SAME_MOMENT_S = 1.0"),
        "a run unwinds after its client has left": (
            "        self.abandon_runs(request)\n        self._close(request, Step.CLIENT_GONE)",
            "        self._close(request, Step.CLIENT_GONE)",
        ),
        "a run unwinds after another has answered": (
            "        if attempt > 1:\n            self.abandon_runs(request)\n",
            "        if attempt > 1:\n",
        ),
        "a named timeout gets the time for failovers": (
            "event.timeout_s is None and limits.has_default_deadline",
            "limits.has_default_deadline",
        ),
    },
    "outcomes/timeouts.py": {
        "a worker is killed at its request's deadline": (
            "if due_at < (ends_at := limit_at(assignment.limits)):",
            "if False:",
        ),
        "a worker is killed after its limit": (
            "(ends_at := limit_at(assignment.limits))",
            "(ends_at := limit_at(assignment.limits) + 0.01)",
        ),
        "a worker is not killed if its client has left": (
            "if worker.can_be_killed:",
            "if worker.can_be_killed and requests:",
        ),
    },
    "outcomes/replies.py": {
        "a late reply without a value does not end the request at once": (
            "Outcome.DONE and self",
            "Outcome.DONE and request.runs.worker == worker.id and self",
        ),
    },
    "time_limits.py": {
        "a named timeout does not extend the default limit": (
            "elif attempt.configured.has_default_limit:",
            "elif False:",
        ),
        "a named timeout extends a limit that the user has set": (
            "elif attempt.configured.has_default_limit:",
            "else:",
        ),
        "a proxy's request shortens the limit": (
            "request.only_lengthens and own_s <= limits.try_timeout_s",
            "False",
        ),
        "a proxy's request cannot lengthen the limit": (" and own_s <= limits.try_timeout_s", ""),
        "a call's own limit is not bounded by its timeout": (
            "    limit_s = limit_s if limit_s < longest_s else longest_s\n",
            "",
        ),
    },
    "outcomes/workers.py": {
        "a request goes on before its killed process has ended": (
            "if not (is_killed or worker.is_lane):",
            "if not worker.is_lane:",
        ),
        "a request waits on after its killed process has ended": (
            "self._failover.on_run_ended(event.worker, now, is_certain=not event.is_silent)",
            "pass",
        ),
        "a run unwinds although its request has ended earlier": (
            "(is_unneeded or not assignment.is_abandoned)",
            "True",
        ),
        "a run unwinds although its request goes on": (
            "and all(map(is_last_run, self._requests.open_of(assignment)))",
            "",
        ),
    },
    "outcomes/unwinding.py": {
        "a last attempt does not unwind": ("request.runs.refusal is not None", "False"),
        "a hedged run unwinds while the other goes on": (
            "not request.runs.has_running_attempt and",
            "request.runs.has_running_attempt or",
        ),
    },
}
