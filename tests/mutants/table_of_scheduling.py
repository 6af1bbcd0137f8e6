"""Slips in where a request goes: file of the core, name of the slip, old text, new text."""

from tests.mutants.table_of_requests import Slips

SCHEDULING: dict[str, Slips] = {
    "scheduling/scheduler.py": {
        "who came together with others waits though somebody is free": (
            "            if pool is not choice:\n                self.serve_all(pool, now)\n",
            "",
        ),
        "those that came together wait beyond the limit": (
            "self._queue.first_with_room(left, self.limits) if",
            "left if",
        ),
        "who joins a line waits without a date": (
            "if has_timeout or request.grace_alarm is not None:",
            "if request.grace_alarm is not None:",
        ),
        "whoever waits stays where he was when a worker comes": (
            "        requests = dict.fromkeys(self._queue.take_all())\n",
            "        requests = dict[Request, None]()\n",
        ),
        "a free worker takes one request and no more": (
            "        while queue.places and member.state is _IDLE:\n            if limits",
            "        while not queue.size_bytes:\n            if limits",
        ),
        "the end of a suspect's try is no news to the next suspect": (
            "if self._suspects.waiting and not skip_deferred:\n",
            "if self._suspects.waiting and member.state is not State.IDLE:\n",
        ),
        "who waits behind a suspect waits for it": (
            "            if request.id in self._queue and self._may_run_now(request, pool, now):\n",
            "            if request.is_deferred and self._may_run_now(request, pool, now):\n",
        ),
        "what was seen of a pool is believed when all are placed": (
            "        self.must_reschedule = False\n        self._suspects.clear_troubles()\n",
            "        self.must_reschedule = False\n",
        ),
        "a grace is not ended when somebody is alive": (
            "                self._deadlines.cancel(request.grace_alarm)\n"
            "                request.grace_alarm = None\n",
            "                request.grace_alarm = request.grace_alarm\n",
        ),
        "a grace begins anew with every event": (
            "        elif request.grace_alarm is None:\n",
            "        else:\n            self._deadlines.cancel(request.grace_alarm)\n",
        ),
    },
    "outcomes/failover_and_retry.py": {
        "a failed try strands its request": (
            "            self._scheduler.schedule(request, now, is_joining=True)\n\n"
            "    def answer_if_done",
            "            self._queue.add(request, member.pool)\n\n    def answer_if_done",
        ),
        "a suspect whose patience begins anew keeps its place": (
            "                if other.id in self._queue:\n",
            "                if other.id not in self._queue:\n",
        ),
        "poison is never stopped": (
            "elif request.strikes >= limits.strikes:",
            "elif request.strikes > limits.strikes:",
        ),
        "replicas are asked after an empty reply": (
            "if why is Why.EMPTY and member.pool.settings.is_left_after_empty(limits):",
            "if why is Why.GARBLED and member.pool.settings.is_left_after_empty(limits):",
        ),
        "the retry budget is not asked": (
            "not is_silent\n            and costs_budget(request, why)",
            "False",
        ),
    },
    "requests/queue.py": {
        "a group may hold one more than the queue": (
            "places = limits.queue_limit - len(self.places)\n",
            "places = limits.queue_limit - len(self.places) + 1\n",
        ),
        "a group's bytes have no bound": (
            "            if size_bytes > limits.queue_limit_bytes:\n"
            "                break\n"
            "            fitting",
            "            fitting",
        ),
        "the queue may hold one more": (
            "len(self) < limits.queue_limit + extra",
            "len(self) <= limits.queue_limit + extra",
        ),
        "the queue's bytes are not counted": (
            "size_bytes = self.size_bytes + request.size_bytes",
            "size_bytes = request.size_bytes",
        ),
        "a failed try has no extra room": (
            "extra = len(pools) * limits.batch_max if request.attempts else 0",
            "extra = 0",
        ),
    },
    "scheduling/attempts.py": {
        "a try may outlive its request": (
            "            if deadline < expires_at:\n                expires_at = deadline\n",
            "",
        ),
        "a try begins when its time is over": (
            "        if request.deadline - now < self.limits.try_start_min_s:\n",
            "        if request.deadline < now:\n",
        ),
        "a queue timeout goes on during the try": (
            "                self._deadlines.cancel(request.queue_alarm)\n"
            "                self._deadlines.cancel(request.grace_alarm)\n"
            "                request.queue_alarm",
            "                self._deadlines.cancel(request.grace_alarm)\n"
            "                request.queue_alarm",
        ),
    },
}
