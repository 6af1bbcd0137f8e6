"""Slips with workers that take long, or return nothing: file, name of the slip, old text, new."""

from tests.faults.mutants.table_of_requests import Slips

OVERTIME: dict[str, Slips] = {
    "requests/request_parts.py": {
        "a third worker gets a request that two are busy with": (
            "RUNS_MAX = 2\n",
            "RUNS_MAX = 3\n",
        ),
    },
    "scheduling/attempts.py": {
        "an own timeout that is the usual one counts": (
            "if own_s and own_s != limits.try_timeout_s else",
            "if own_s else",
        ),
    },
    "requests/failed_attempts.py": {
        "a worker that may finish is a strike": (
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
        "a late death rules the slot out": (
            "may succeed.\n        request.placement.excluded -=",
            "may succeed.\n        request.placement.excluded |=",
        ),
        "a late death is still called a timeout": (
            "FailedAttempt(slot, AttemptFailure.DIED, tried.took_s) if is_its_own",
            "FailedAttempt(slot, AttemptFailure.TIMEOUT, tried.took_s) if is_its_own",
        ),
        "work that is done is done again by a copy": (
            "if is_done or request.arrival.once:",
            "if request.arrival.once:",
        ),
        "a once request that returned None goes to a copy": (
            "if is_done or request.arrival.once:",
            "if is_done:",
        ),
        "what returned None is said not to have run": (
            "replace(request.history, may_have_run=True)",
            "request.history",
        ),
    },
    "outcomes/failover.py": {
        "a failure after work that is done is hidden": (
            "replace(request.history, done=None)",
            "replace(request.history, may_have_run=True)",
        ),
        "a request is refused for want of budget while its first run goes on": (
            "if not request.runs.overdue:",
            "if True:",
        ),
        "the budget is not asked for a second run": (
            "request.runs.limit = len(request.runs.overdue)",
            "pass",
        ),
        "the last late death does not stop poison": (
            "is_strike = is_late_strike(request.history, failure)",
            "is_strike = failure is AttemptFailure.TIMEOUT or request.history.overrun is not None",
        ),
    },
    "scheduling/wait_timers.py": {
        "the grace runs out while our launcher starts a worker": (
            "is_starting and limits.revive_grace_s is None",
            "is_starting and limits.revive_grace_s == 0",
        ),
        "work that is done waits for those that are down": (
            "return is_expected and has_unasked_pool(request)",
            "return is_expected",
        ),
    },
    "pools/policies.py": {
        "turns are taken by the latest": (
            "        idle = pool.idle.values()\n",
            "        idle = reversed(pool.idle.values())\n",
        ),
        "the slowest is preferred": (
            "key=lambda worker: worker.mean_s)",
            "key=lambda worker: -worker.mean_s)",
        ),
        "a slow worker is never asked again": (
            "        other.mean_s *= 0.99\n",
            "        other.mean_s *= 1.0\n",
        ),
    },
    "scheduling/worker_choice.py": {
        "work that is done is answered though another handler is busy with it": (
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
    "pools/pool.py": {
        "those that finish beside their slot are not counted": (
            "one.pool is pool and one.is_replaced]",
            "one.pool is pool and False]",
        ),
        "only half of the slow workers are replaced": (
            "return len(replaced) <",
            "return 2 * len(replaced) <",
        ),
    },
    "requests/requests.py": {
        "a worker that no client waits for any more goes on": (
            "        if request.runs.overdue:\n            self.recall_overdue(request)\n",
            "",
        ),
    },
    "outcomes/timeouts.py": {
        "a worker is killed that a client waits for": (
            "is_awaited = any(",
            "is_awaited = not assignment.is_replaced and any(",
        ),
        "a late answer is waited for beyond the deadline": (
            "may_answer and now < request.deadline",
            "may_answer",
        ),
        "a second run is killed when the first has answered": (
            "instants(limits, longest_s,",
            "instants(limits, 0.0,",
        ),
    },
    "outcomes/replies.py": {
        "a request waits for a worker that has declined late": (
            "if worker.id in request.runs.overdue:",
            "if worker.id in request.runs.overdue and reply.outcome is not Outcome.EMPTY:",
        ),
        "work that is done late waits for the second copy": (
            "Outcome.DONE and self",
            "Outcome.DONE and request.runs.worker == worker.id and self",
        ),
    },
    "time_limits.py": {
        "a try has no more time than usual, whatever was learned": (
            "elif longest_s and has_overtime",
            "elif False and has_overtime",
        ),
        "an own short timeout does not free the worker": (
            "replace_at = limit_at +",
            "replace_at = max(limit_at, started_at + limits.try_timeout_s) +",
        ),
        "a request with its own timeout has overtime": (
            "return self.configured.overtime and self.own_try_timeout_s is None",
            "return self.configured.overtime",
        ),
        "a try may take only as long as the longest": ("LONG_FACTOR = 2\n", "LONG_FACTOR = 1\n"),
        "the memory of a long job takes all of a request's time": (
            "(longest_s + time_left_s) / 2",
            "time_left_s",
        ),
        "a request with less time than the longest job gets more": (
            " and longest_s < time_left_s:",
            ":",
        ),
        "a run that nobody waits for has only the time that was left": (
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
        "a request that is waited for is refused for a full queue": (
            "if request.runs.overdue:",
            "if False:",
        ),
    },
}
