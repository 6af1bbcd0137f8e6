"""Planted bugs in the choice of a worker for a request."""

from tests.faults.mutants.table_of_requests import Slips

SCHEDULING: dict[str, Slips] = {
    "scheduling/arrivals.py": {
        "a group of new requests waits although a worker is idle": (
            "            if pool is not choice:\n"
            "                self._scheduler.serve_all(pool, now)\n",
            "",
        ),
        "a group of new requests is queued beyond the queue's limit": (
            "queue.first_with_room(left, self._core.limits) if",
            "left if",
        ),
    },
    "scheduling/scheduler.py": {
        "a queued request gets no timers for its wait": (
            "            set_wait_timers(self._core, request, pool, now)\n",
            "            if request.placement.affinity or request.waits.grace_timer:\n"
            "                set_wait_timers(self._core, request, pool, now)\n",
        ),
        "queued requests are not scheduled again when the workers change": (
            "dict.fromkeys(self._queue.take_all())",
            "dict[Request, None]()",
        ),
        "a free worker is served only while the queue has no bytes": (
            "while queue.places and worker.state is State.IDLE:",
            "while not queue.size_bytes:",
        ),
    },
    "scheduling/wait_timers.py": {
        "the grace timer runs on although a worker is alive": (
            "            core.timers.cancel(waits.grace_timer)\n"
            "            request.waits = waits._replace(grace_timer=None)\n",
            "            pass\n",
        ),
        "the grace timer restarts with every event": (
            "    elif waits.grace_timer is None:\n",
            "    else:\n        core.timers.cancel(waits.grace_timer)\n",
        ),
    },
    "outcomes/failover.py": {
        "a poison request is stopped one strike too late": (
            "request.suspicion.strikes >= self",
            "request.suspicion.strikes > self",
        ),
        "an empty reply does not make the request skip its pool": (
            "if failure is AttemptFailure.EMPTY:",
            "if failure is AttemptFailure.GARBLED:",
        ),
        "the retry budget is ignored": (
            "if not is_silent and not self._spend",
            "if False and not self._spend",
        ),
        "a request is queued and not scheduled after a failed attempt": (
            "self._scheduler.schedule(request, now)",
            "self._requests.queue.add(request, None)",
        ),
    },
    "requests/queue.py": {
        "a group of new requests may exceed the queue's limit by one": (
            "len(self) + fitting + 1, size_bytes",
            "len(self) + fitting, size_bytes",
        ),
        "a group of new requests may exceed the queue's limit of bytes": (
            "len(self) + fitting + 1, size_bytes",
            "len(self) + fitting + 1, 0",
        ),
        "the queue may exceed its limit by one request": (
            "len(self) + 1, size_bytes, extra",
            "len(self), size_bytes, extra",
        ),
        "the bytes in the queue do not count towards its limit": (
            "size_bytes = self.size_bytes + request.arrival.size_bytes",
            "size_bytes = request.arrival.size_bytes",
        ),
        "a retry gets no extra room in a full queue": (
            "extra = pools.count_batch_places() if request.runs.attempts else 0",
            "extra = 0",
        ),
    },
    "scheduling/attempts.py": {
        "an attempt begins although too little time is left": (
            "if request.is_too_late_to_try(now, limits):",
            "if request.deadline < now:",
        ),
        "the queue timeout keeps running during an attempt": (
            "            self._core.timers.cancel(waits.queue_timer)\n",
            "",
        ),
    },
    "time_limits.py": {
        "an attempt may outlast its request's deadline": (
            "at if at < attempt.deadline else attempt.deadline",
            "at",
        ),
    },
}
