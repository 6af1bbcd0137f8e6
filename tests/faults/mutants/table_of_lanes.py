"""Planted bugs in the rules for workers that take several requests at once."""

Slips = dict[str, tuple[str, str]]

LANES: dict[str, Slips] = {
    "pools/lanes.py": {
        "lanes: a process takes one request too many": ("< self.limit and", "<= self.limit and"),
        "lanes: the last lane is never used": ("< self.limit and", "< self.limit - 1 and"),
        "lanes: a reserved process takes any request": (" and not self.is_reserved", ""),
        "lanes: a late reply puts a blocked process back into rotation": (
            "return self.is_blocked or self.is_closing",
            "return self.is_closing",
        ),
        "lanes: a reply puts a closing process back into rotation": (" or self.is_closing", ""),
    },
    "requests/containment.py": {
        "lanes: a request never avoids a slot that keeps crashing": (
            "return bool(avoided_slots(request, worker.pool))",
            "return False",
        ),
        "lanes: a suspect gets a lane at any time": ("return not is_held and not", "return not"),
        "lanes: a process that runs a suspect takes no other": (" - (slot in losses.at_risk)", ""),
    },
    "pools/all_pools.py": {
        "lanes: two lanes get the same number": ("len(lanes.running) + 1)", "1)"),
        "lanes: a retired process is released with its first reply": (
            "is State.DRAINING and not lanes.running:",
            "is State.DRAINING:",
        ),
        "lanes: a full process is idle after a pause": (
            "elif state is State.IDLE and worker.lanes is not None:",
            "elif False:",
        ),
    },
    "pools/policies.py": {
        "lanes: requests are not spread over the processes": (
            "if pool.concurrency > 1:",
            "if False:",
        ),
    },
    "scheduling/own_process.py": {
        "lanes: a suspect gets a process of its own at any time": (
            " and may_take(one, request)",
            "",
        ),
        "lanes: a suspect does not wait for the process to be empty": (
            " or len(worker.at_work()) > _count_late(worker)",
            "",
        ),
        "lanes: a proven suspect joins a request that has timed out": (
            "0 if request.suspicion.is_proven else ",
            "",
        ),
        "lanes: a process stays reserved for suspects": (
            "before.lanes.is_reserved = False",
            "pass",
        ),
        "lanes: waiting requests are not scheduled when a reservation ends": (
            "update_room(before)\n            self._core.pools.must_reschedule = True",
            "update_room(before)",
        ),
        "lanes: a reservation ends while its suspect still runs": (
            "if worker not in self.running.values():",
            "if True:",
        ),
        "lanes: the fullest process is reserved": (
            " len(one.at_work()), one is",
            " -len(one.at_work()), one is",
        ),
        "lanes: suspects get the last serving process of several": (
            "if pool.serving == 1 < _count_processes(pool):",
            "if False:",
        ),
        "lanes: suspects never give a process back to waiting requests": (
            "for arrived_at, half_at in halves]",
            "for arrived_at, half_at in halves[:0]]",
        ),
        "lanes: suspects give a process back to waiting requests at once": (
            "(arrived_at + half_at) / 2",
            "arrived_at",
        ),
    },
    "scheduling/hedging.py": {
        "lanes: a hedge goes to the slow process": (" if one is not slow.process", ""),
        "lanes: a suspect is hedged": ("request.suspicion.is_suspect or ", ""),
    },
    "outcomes/workers.py": {
        "lanes: a timeout kills the process": (
            "        if worker.is_lane:\n            order =",
            "        worker = worker.process\n        if worker.is_lane:\n            order =",
        ),
        "lanes: a death fails only the first lane": (
            "for lane in worker.at_work():\n            self._lose",
            "for lane in worker.at_work()[:1]:\n            self._lose",
        ),
        "lanes: one undelivered lane marks all lanes as undelivered": (
            "holder.id.lane in loss.undelivered_lanes",
            "loss.undelivered_lanes",
        ),
        "lanes: free lanes outlive their process": (
            "                self._core.pools.move(lane, Signal.LOST)\n",
            "",
        ),
        "lanes: a cancelled task has no time to end": (
            "0.0 if order.is_blocked else limits.cancel_grace_s",
            "0.0",
        ),
        "lanes: a process is replaced again and again": (
            "DRAINING or worker.is_replaced:",
            "DRAINING or assignment.is_replaced:",
        ),
        "lanes: a request goes on before its cancelled lane has ended": (
            "AttemptFailure.TIMEOUT, now, is_ending=True)\n",
            "AttemptFailure.TIMEOUT, now, is_ending=True)\n"
            "        self._failover.on_run_ended(lane.id, now)\n",
        ),
        "lanes: a request goes on before the killed process of its lane has ended": (
            "if not (is_killed or worker.is_lane):",
            "if not worker.is_lane and not (is_killed and assignment is not None):",
        ),
        "lanes: a request waits on although the process of its cancelled lane has died": (
            "if not (is_killed or worker.is_lane):",
            "if False:",
        ),
        "lanes: a process is replaced each second": (
            "            assignment.is_replaced = True\n",
            "",
        ),
        "lanes: a retired process is replaced": (
            "worker.state is State.DRAINING or worker.is_replaced",
            "worker.is_replaced",
        ),
    },
    "outcomes/lane_faults.py": {
        "lanes: a blocked process is never killed": ("if worker.can_be_killed:  #", "if False:  #"),
        "lanes: a process is killed although its loop runs again": (
            "        self._core.timers.cancel(worker.timer)\n        worker.lanes.is_blocked",
            "        worker.lanes.is_blocked",
        ),
        "lanes: a process gets no requests after its loop runs again": (
            "        self._core.pools.update_room(worker)\n",
            "",
        ),
        "lanes: a stuck thread's process is killed while other requests run": (
            "elif any(now < event.streams_end_at or not one.may_never_end for one in others):",
            "elif False:",
        ),
        "lanes: a stuck thread's process is killed at once despite a stream": (
            "now < event.streams_end_at or not",
            "not",
        ),
        "lanes: a stuck thread is checked only once": (
            "            lane.attempt_timer = self._core.timers.set(now + LOOK_AGAIN_S, event)\n",
            "",
        ),
        "lanes: a process with a stuck thread is not replaced": (
            "self._workers.replace(lane)",
            "pass",
        ),
        "lanes: a request goes on when its thread ignores the cancellation": (
            "            self._workers.replace(lane)\n",
            "            self._workers.replace(lane)\n"
            "            self._failover.on_run_ended(lane.id, now)\n",
        ),
        "lanes: a request waits for a thread that nobody can end": (
            "self._failover.on_run_ended(lane.id, now, is_certain=False)",
            "pass",
        ),
        "lanes: an exclusive request runs beside its cancelled thread": (
            ", is_certain=False)",
            ")",
        ),
    },
    "outcomes/lane_failover.py": {
        "lanes: a shared death is a strike": ("was_shared = is_shared", "was_shared = False"),
        "lanes: a death alone is no strike": ("len(lanes.running) > 1 and", "True and"),
        "lanes: a timeout behind a blocked loop is a strike": (
            "failure is AttemptFailure.DIED or is_blocked",
            "failure is AttemptFailure.DIED",
        ),
        "lanes: an unknown blocker makes no suspects": (
            "lanes.blocker in (None, lane)",
            "lanes.blocker is lane",
        ),
        "lanes: suspects stay isolated after the culprit is found": (
            "suspects.clear_all_but(request)",
            "pass",
        ),
        "lanes: a request that is known to block the loop is no suspect": (
            "lanes.blocker in (None, lane)",
            "lanes.blocker is None",
        ),
    },
    "outcomes/replies.py": {
        "lanes: the reply of a cancelled lane counts": (
            "if worker.state is State.CANCELLED:",
            "if False:",
        ),
        "lanes: a closing process excludes its slot": ("lanes.is_closing or ", ""),
        "lanes: a cancelled lane gets no next request when it is free": (
            "        self._serve_next(lane.process, now)\n",
            "",
        ),
        "lanes: a request waits on after its cancelled lane has replied": (
            "        self._failover.on_run_ended(lane.id, now)\n        self._serve_next",
            "        self._serve_next",
        ),
    },
    "health/failing_workers.py": {
        "lanes: a retired process is put on probation": (
            "worker.state in LEAVING",
            "worker.state is State.DOWN",
        ),
    },
    "health/worker_ejection.py": {
        "lanes: a hang counts against the lane, not the process": (
            "return\n    worker.bad_attempts += 1",
            "return\n    worker_or_lane.bad_attempts += 1",
        ),
        "lanes: a short attempt counts as a hang": (" or is_shortened:", ":"),
        "lanes: a hang counts although other lanes have answered since": (
            "worker.lanes.answered_at > limits.started_at or ",
            "",
        ),
        "lanes: a late answer does not reset the count of bad attempts": (
            " and worker.lanes is None\n",
            "\n",
        ),
        "lanes: a remote process that hangs is not killed": (
            "worker.lanes.kept or worker_or_lane",
            "None",
        ),
    },
    "outcomes/streams.py": {
        "lanes: a chunk that arrives after a cancellation is passed on": (
            "if worker.state is State.CANCELLED:",
            "if False:",
        ),
        "lanes: a stream unwinds when it is killed while it closes": (
            "assignment.is_abandoned = True",
            "pass",
        ),
    },
    "outcomes/timeouts.py": {
        "lanes: a blocked process is killed at once": (
            "if any(assignment is None or not assignment.limits.may_be_silent for assignment "
            "in timed):",
            "if False:",
        ),
        "lanes: a lane is cancelled at the deadline": (
            "if due_at < (ends_at := limit_at(assignment.limits)):",
            "if due_at < (ends_at := limit_at(assignment.limits)) and not worker.is_lane:",
        ),
        "lanes: a lane is cancelled after its limit": (
            "(ends_at := limit_at(assignment.limits))",
            "(ends_at := limit_at(assignment.limits) + worker.is_lane)",
        ),
    },
    "requests/suspicion.py": {
        "lanes: one death makes a suspect": ("\nSUSPECT_FROM = 2\n", "\nSUSPECT_FROM = 1\n"),
        "lanes: two deaths make no suspect": ("\nSUSPECT_FROM = 2\n", "\nSUSPECT_FROM = 3\n"),
    },
    "scheduling/suspects.py": {
        "lanes: a proven suspect is cleared with the other suspects": (
            "and not suspicion.is_proven",
            "",
        ),
        "lanes: a suspect takes any process with room": (
            "and pool.has_lanes and",
            "and False and",
        ),
        "lanes: two deaths do not give a request a process of its own": (
            "now < self._waiting[request] or is_likely",
            "is_likely",
        ),
        "lanes: suspects are not scheduled again with the queue": (
            "self._changed.update(dict.fromkeys(self._waiting))",
            "pass",
        ),
        "lanes: a suspect is not told that its earlier run is over": (
            "request.on_change = self._note_change",
            "request.on_change = lambda one: one in self._waiting or self._note_change(one)",
        ),
    },
    "outcomes/failover.py": {
        "lanes: the end of one cancelled lane counts for all": (
            "[worker.lane] if worker.lane else [*runs]",
            "[*runs]",
        ),
    },
}
