"""Slips in what is known of workers: file of the core, name of the slip, old text, new text."""

from tests.faults.mutants.table_of_requests import Slips

WORKERS: dict[str, Slips] = {
    "outcomes/workers.py": {
        "a killed worker is not said to be": (
            "self._core.actions.insert(position, kill)",
            "pass",
        ),
        "a ready worker is still waited for": (
            "self._core.timers.cancel(worker.timer)\n        worker.timer = None\n        worker.i",
            "worker.i",
        ),
        "an idle retired worker is not released": (
            "        else:\n            self.release(worker)\n",
            "",
        ),
        "a removed slot's request is forgotten": (
            "self._lose(worker, AttemptFailure.DIED, now)",
            "self._core.pools.move(worker, Signal.LOST)",
        ),
        "a retired worker is lost with its request": (
            "remove(slot):\n            self._retire(worker, now)\n",
            "remove(slot):\n            self._lose(worker, AttemptFailure.DIED, now)\n",
        ),
        "a successor does not retire the older one": (
            "        if older is not None:\n            self._retire(older, now)",
            "        if older is not None and older.assignment is None:\n"
            "            self._retire(older, now)",
        ),
        "a successor does not get the slot of the dead": (
            "if newest is not None:",
            "if newest is not None and newest.assignment is not None:",
        ),
        "a new process leaves the older one's try open": (
            "self._lose(older, AttemptFailure.DIED, now)",
            "pools.move(older, Signal.LOST) if older.assignment is None else "
            "self._lose(older, AttemptFailure.UNDELIVERED, now)",
        ),
        "nobody looks after a starting worker": (
            "        if worker.is_ours:\n            ends_at",
            "        if not worker.is_ours:\n            ends_at",
        ),
        "a death gives its request a wrong reason": (
            "AttemptFailure.UNDELIVERED if event.undelivered else AttemptFailure.DIED",
            "AttemptFailure.DIED",
        ),
    },
    "outcomes/replies.py": {
        "who refused in time is asked again": (
            "Outcome.EXPIRED and is_turned_away:",
            "Outcome.EXPIRED:",
        ),
        "an empty reply does not exclude the slot": (
            "    else:\n        request.placement.excluded |=",
            "    elif reply.outcome is not Outcome.EMPTY:\n        request.placement.excluded |=",
        ),
        "a late bad reply fails the try of another": (
            "        if request.runs.is_tried_by(worker.id):\n",
            "        if request.runs.worker is not None:\n",
        ),
        "a busy retired worker is never released": ("self._workers.release(worker)", "pass"),
        "a late reply is never the answer": (
            "elif reply.outcome is Outcome.ANSWER:",
            "elif reply.outcome is Outcome.ANSWER and request.runs.worker == worker.id:",
        ),
    },
    "pools/worker_states.py": {
        "requests wait for an ejected worker that is busy": (
            "    (State.EJECTED, Signal.FORWARDED): State.LAST_RESORT,\n",
            "    (State.EJECTED, Signal.FORWARDED): State.BUSY,\n",
        ),
        "who is overdue counts as serving": (
            "IN_ROTATION = {State.IDLE, State.BUSY}",
            "IN_ROTATION = {State.IDLE, State.BUSY, State.OVERDUE}",
        ),
    },
    "health/worker_ejection.py": {
        "each ejection is as long as the first": ("ejections += 1", "ejections += 0"),
        "the last that serves may be ejected": ("and pool.serving > 1", "and pool.serving > 0"),
        "more than half may be ejected": (
            "2 * (pool.ejected + 1) <= len(pool.workers)",
            "2 * pool.ejected <= len(pool.workers)",
        ),
        "a late good reply clears the record": (
            "elif outcomes & _GOOD and not is_late:",
            "elif outcomes & _GOOD:",
        ),
        "a good reply leaves the record as it is": ("        worker.bad_attempts = 0\n", ""),
        "ejections have no cap": (
            "min(limits.ejection_max_s, first_s * factor)",
            "first_s * factor",
        ),
        "a short try counts against the worker": ("if had_full_timeout and not", "if not"),
    },
    "outcomes/timeouts.py": {
        "a reply does not stop its timeout": (
            "if now < assignment.instants.move_on_at:",
            "if False:",
        ),
        "a hanging static worker is killed": (
            "if not worker.can_be_killed:\n            return  #",
            "if False:\n            return  #",
        ),
    },
    "pools/pool.py": {
        "the ejected are not counted back": ("pool.ejected -= 1", "pass"),
        "a successor keeps the older one's place among the idle": (
            "            del idle[worker.slot]\n            if state is State.BUSY:\n",
            "            if state is not State.BUSY:\n"
            "                del idle[worker.slot]\n"
            "            if state is State.BUSY:\n",
        ),
        "news of an older incarnation is believed": (
            "worker_id.incarnation <= self._newest.get(worker_id.slot, 0):",
            "worker_id.incarnation < self._newest.get(worker_id.slot, 0):",
        ),
        "a successor that was killed is forgotten": (
            "        worker.fill(worker_id)\n"
            "        self._newest[worker_id.slot] = worker_id.incarnation\n",
            "        worker.fill(worker_id)\n"
            "        if worker is self._workers.get(worker_id.slot):\n"
            "            self._newest[worker_id.slot] = worker_id.incarnation\n",
        ),
        "any incarnation is the one in the slot": (
            "Worker | None] = self._up.get",
            "Worker | None] = lambda worker_id: self._workers.get(worker_id.slot)",
        ),
        "an overdue worker is taken for dead": (
            "self._in_state(State.OVERDUE, State.CONNECTING,",
            "self._in_state(State.CONNECTING,",
        ),
        "who comes back is still said to be away": (
            "        self._note_change(pool)\n        if before in",
            "        self.must_reschedule = True\n        if before in",
        ),
        "who is new is not said to be away": (
            "keep up\n            self._note_change(pool)\n",
            "keep up\n",
        ),
        "who is forgotten is still said to be away": (
            "        self._note_change(worker.pool)\n",
            "",
        ),
        "a new process keeps the old record": (
            "        self.bad_attempts = 0\n",
            "        self.bad_attempts = getattr(self, 'bad_attempts', 0)\n",
        ),
        "the order of the pools does not change": (
            "dict.fromkeys([*wanted, *known])",
            "dict.fromkeys([*known, *wanted])",
        ),
        "who is called idle last is asked first": (
            "            idle[worker.slot] = worker\n",
            "            idle = worker.pool.idle = {worker.slot: worker, **idle}\n",
        ),
    },
    "timers.py": {
        "a deadline stays behind when its request is over": (
            "requests[0][1] not in self._open_requests:",
            "requests[0][1] is None:",
        ),
        "the order of dates depends on where they lie in memory": (
            "(when, self._order, timer)",
            "(when, id(timer), timer)",
        ),
        "a date is due a moment too late": (
            "if when is None or when > now:",
            "if when is None or when >= now:",
        ),
        "all are cancelled but the first": (
            "        timer.event = None\n        self._cancelled += 1\n",
            "        self._cancelled += 1\n",
        ),
    },
    "dispatcher.py": {
        "drained while something is open": (
            "return self._requests.is_draining and not self._requests",
            "return self._requests.is_draining and not self.queue",
        ),
        "a client's leaving ends its first request alone": (
            "            self._requests.drop(request)\n",
            "            self._requests.drop(request)\n            break\n",
        ),
        "a drain that runs out leaves one behind": (
            "for request in self._requests.all():",
            "for request in self._requests.all()[1:]:",
        ),
        "actions come out twice": (
            "        self._serve_waiting_requests(now)\n"
            "        actions = self._core.actions\n"
            "        self._core.actions = []\n"
            "        return actions\n"
            "\n"
            "    def expire",
            "        self._serve_waiting_requests(now)\n"
            "        return [*self._core.actions]\n"
            "\n"
            "    def expire",
        ),
        "a reload leaves the old limits in place": (
            "        self._core.limits = event.limits\n",
            "",
        ),
        "a late worker is free, and those who wait do not hear of it": (
            "if pools.must_reschedule:\n"
            "                pools.must_reschedule = False\n"
            "                self",
            "if pools.must_reschedule:\n"
            "                pools.must_reschedule = False\n"
            "                if not self._core.actions:\n"
            "                    self",
        ),
    },
    "time_limits.py": {
        "a pause of ours costs the worker its last chance": (" + paused_s\n", "\n"),
        "a client's impatience kills workers": (
            "replace_at = limit_at +",
            "replace_at = move_on_at +",
        ),
    },
}
