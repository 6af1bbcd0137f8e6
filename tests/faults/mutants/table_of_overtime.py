"""Planted bugs in the handling of workers that take long, or return nothing."""

from tests.faults.mutants.table_of_requests import Slips

OVERTIME: dict[str, Slips] = {
    "requests/request_parts.py": {
        "a third worker gets a request that two are busy with": (
            "RUNS_MAX = 2\n",
            "RUNS_MAX = 3\n",
        ),
    },
    "scheduling/attempts.py": {
        "a request's try_timeout counts as its own if it is the usual one": (
            "if own_s and own_s != limits.try_timeout_s else",
            "if own_s else",
        ),
    },
    "requests/failed_attempts.py": {
        "a timeout with overtime is a strike": (
            "failure in STRIKES and not is_overdue",
            "failure in STRIKES",
        ),
        "a late death is no strike": (
            "if is_alone and is_late_strike(",
            "if False and is_late_strike(",
        ),
        "a late death is a strike for a whole batch": (
            "if is_alone and is_late_strike(",
            "if is_late_strike(",
        ),
        "a late death excludes the slot": (
            "may succeed.\n        request.placement.excluded -=",
            "may succeed.\n        request.placement.excluded |=",
        ),
        "a late death stays listed as a timeout": (
            "FailedAttempt(slot, AttemptFailure.DIED, tried.took_s) if is_its_own",
            "FailedAttempt(slot, AttemptFailure.TIMEOUT, tried.took_s) if is_its_own",
        ),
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
        "the retry budget refuses a request whose overdue run goes on": (
            "if not request.runs.overdue:",
            "if True:",
        ),
        "a second run begins although the retry budget is spent": (
            "request.runs.limit = len(request.runs.overdue)",
            "pass",
        ),
        "a late death that is the last strike does not stop the request": (
            "is_strike = is_late_strike(request.history, failure)",
            "is_strike = failure is AttemptFailure.TIMEOUT or request.history.overrun is not None",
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
    "scheduling/worker_choice.py": {
        "the answer nil is sent while an overdue worker may have a value": (
            "    if request.runs.overdue:\n        return _AWAITS_OVERDUE\n    if is_down",
            "    if request.runs.overdue and request.history.done is None:\n"
            "        return _AWAITS_OVERDUE\n"
            "    if is_down",
        ),
        "a request is given up while a worker may still answer": (
            "    if request.runs.overdue:\n        return _AWAITS_OVERDUE\n",
            "",
        ),
    },
    "pools/all_pools.py": {
        "replaced workers that still finish an attempt are not counted": (
            "one.pool is pool and one.is_replaced]",
            "one.pool is pool and False]",
        ),
        "only half of the slow workers are replaced": (
            "return len(replaced) <",
            "return 2 * len(replaced) <",
        ),
    },
    "requests/requests.py": {
        "an overdue worker is not recalled when its request ends": (
            "        if request.runs.overdue:\n            self.recall_overdue(request)\n",
            "",
        ),
    },
    "outcomes/timeouts.py": {
        "a replaced worker is killed although a client waits for it": (
            "is_awaited = any(",
            "is_awaited = not assignment.is_replaced and any(",
        ),
        "a late answer is waited for beyond the deadline": (
            "may_answer and now < request.deadline",
            "may_answer",
        ),
        "a run that no client waits for ignores the pool's longest job": (
            "instants(limits, longest_s,",
            "instants(limits, 0.0,",
        ),
    },
    "outcomes/replies.py": {
        "a request waits for a worker that has declined late": (
            "if worker.id in request.runs.overdue:",
            "if worker.id in request.runs.overdue and reply.outcome is not Outcome.EMPTY:",
        ),
        "a late reply without a value does not end the request at once": (
            "Outcome.DONE and self",
            "Outcome.DONE and request.runs.worker == worker.id and self",
        ),
    },
    "time_limits.py": {
        "the pool's longest job does not lengthen an attempt": (
            "elif longest_s and attempt.has_overtime",
            "elif False and attempt.has_overtime",
        ),
        "a request's own short try_timeout does not free its worker sooner": (
            "replace_at = limit_at +",
            "replace_at = max(limit_at, attempt.started_at + attempt.configured.try_timeout_s) +",
        ),
        "a request with its own timeout has overtime": (
            "return self.configured.overtime and self.own_try_timeout_s is None",
            "return self.configured.overtime",
        ),
        "an attempt gets only the time of the longest job, not twice that": (
            "LONG_FACTOR = 2\n",
            "LONG_FACTOR = 1\n",
        ),
        "the memory of a long job takes all of a request's time": (
            "(longest_s + time_left_s) / 2",
            "time_left_s",
        ),
        "an attempt is lengthened although the longest job would not fit": (
            " and longest_s < time_left_s:",
            ":",
        ),
        "a run that no client waits for gets only the time that was left": (
            " if is_awaited else attempt.timeout_s",
            "",
        ),
    },
    "outcomes/workers.py": {
        "a worker is replaced again and again": ("            assignment.is_replaced = True\n", ""),
        "a retired worker is replaced": (
            "worker.state is State.DRAINING or worker.is_replaced",
            "worker.is_replaced",
        ),
    },
    "requests/queue.py": {
        "a full queue refuses a request that has an overdue worker": (
            "if request.runs.overdue:",
            "if False:",
        ),
    },
}
