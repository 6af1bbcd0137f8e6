"""Slips in where a request goes: file of the core, name of the slip, old text, new text."""

from tests.faults.mutants.table_of_requests import Slips

SCHEDULING: dict[str, Slips] = {
    "scheduling/arrivals.py": {
        "who came together with others waits though somebody is free": (
            "            if pool is not choice:\n"
            "                self._scheduler.serve_all(pool, now)\n",
            "",
        ),
        "those that came together wait beyond the limit": (
            "queue.first_with_room(left, self._core.limits) if",
            "left if",
        ),
    },
    "scheduling/scheduler.py": {
        "who joins a line waits without a date": (
            "            set_wait_timers(self._core, request, pool, now)\n",
            "            if request.placement.affinity or request.waits.grace_timer:\n"
            "                set_wait_timers(self._core, request, pool, now)\n",
        ),
        "whoever waits stays where he was when a worker comes": (
            "dict.fromkeys(self._queue.take_all())",
            "dict[Request, None]()",
        ),
        "a free worker takes one request and no more": (
            "while queue.places and worker.state is State.IDLE:",
            "while not queue.size_bytes:",
        ),
    },
    "scheduling/wait_timers.py": {
        "a grace is not ended when somebody is alive": (
            "            core.timers.cancel(waits.grace_timer)\n"
            "            request.waits = waits._replace(grace_timer=None)\n",
            "            pass\n",
        ),
        "a grace begins anew with every event": (
            "    elif waits.grace_timer is None:\n",
            "    else:\n        core.timers.cancel(waits.grace_timer)\n",
        ),
    },
    "outcomes/failover.py": {
        "poison is never stopped": (
            "request.suspicion.strikes >= self",
            "request.suspicion.strikes > self",
        ),
        "replicas are asked after an empty reply": (
            "if failure is AttemptFailure.EMPTY:",
            "if failure is AttemptFailure.GARBLED:",
        ),
        "the retry budget is not asked": (
            "if not is_silent and not self._spend",
            "if False and not self._spend",
        ),
        "a failed try strands its request": (
            "self._scheduler.schedule(request, now)",
            "self._requests.queue.add(request, None)",
        ),
    },
    "requests/queue.py": {
        "a group may hold one more than the queue": (
            "len(self) + fitting + 1, size_bytes",
            "len(self) + fitting, size_bytes",
        ),
        "a group's bytes have no bound": (
            "len(self) + fitting + 1, size_bytes",
            "len(self) + fitting + 1, 0",
        ),
        "the queue may hold one more": (
            "len(self) + 1, size_bytes, extra",
            "len(self), size_bytes, extra",
        ),
        "the queue's bytes are not counted": (
            "size_bytes = self.size_bytes + request.arrival.size_bytes",
            "size_bytes = request.arrival.size_bytes",
        ),
        "a failed try has no extra room": (
            "extra = pools.count_batch_places() if request.runs.attempts else 0",
            "extra = 0",
        ),
    },
    "scheduling/attempts.py": {
        "a try begins when its time is over": (
            "if request.is_too_late_to_try(now, limits):",
            "if request.deadline < now:",
        ),
        "a queue timeout goes on during the try": (
            "            self._core.timers.cancel(waits.queue_timer)\n",
            "",
        ),
    },
    "time_limits.py": {
        "a try may outlive its request": (
            "min(limit_at, deadline)",
            "limit_at",
        ),
    },
    "scheduling/suspects.py": {
        "the end of a suspect's try is no news to the next suspect": (
            "request.phase is Phase.RUNNING or request.id in self._requests.queue",
            "True",
        ),
    },
}
