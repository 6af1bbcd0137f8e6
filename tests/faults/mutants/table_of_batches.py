"""Slips in batches: file of the core, name of the slip, old text, new text."""

from tests.faults.mutants.table_of_requests import Slips

BATCHES: dict[str, Slips] = {
    "scheduling/batches.py": {
        "who must go alone is taken along": ("            or other.placement.must_run_alone\n", ""),
        "who must go alone takes others along": (" or first.placement.must_run_alone:\n", ":\n"),
        "whoever is there gets a batch": ("worker.batching is Batching.NONE or ", ""),
        "a batch may hold one more": ("len(found) + 1 >= most", "len(found) >= most"),
        "the bytes of a batch are not counted": (
            "        size_bytes += other.arrival.size_bytes\n",
            "        size_bytes = other.arrival.size_bytes\n",
        ),
        "the bytes of a batch have no bound": (
            "            or size_bytes > limits.max_body_bytes\n",
            "",
        ),
        "the impatient travel with the patient": (
            "            or (other.arrival.try_timeout_s or usual_s) != try_timeout_s\n",
            "",
        ),
        "who has no time left is taken along": (
            "            or other.is_too_late_to_try(now, limits)\n",
            "",
        ),
        "the first of a batch may have no time left": (
            "    if first.is_too_late_to_try(now, limits):\n        return []\n",
            "",
        ),
        "the line is searched for more": (
            "            break\n        found",
            "            continue\n        found",
        ),
        "one worker takes all that wait": (
            "    return -(-waiting // workers)",
            "    return waiting",
        ),
        "what is worth sharing is not shared": (
            "max(_share(waiting, pool.serving), pool.service.requests_per_dispatch())",
            "limits.batch_max",
        ),
        "of whole batches one worker takes all": ("_share(waiting, len(pool.idle))", "waiting"),
        "whoever waits for company waits for ever": (
            " or now >= _wait_ends_at(request, limits):",
            ":",
        ),
        "who takes one after another is waited for": (
            "is_open = (\n            worker.batching is Batching.WHOLE",
            "is_open = (\n            worker.batching is not Batching.NONE",
        ),
        "a full batch is waited for": (" and self._queue.count_in(pool) < limits.batch_max", ""),
        "who must go alone waits for company": (
            "return is_whole and not request.placement.must_run_alone\n",
            "return is_whole\n",
        ),
        "nobody looks when the wait for company is over": (
            "self._core.timers.set(ends_at, BatchWaitEnded(pool.name))",
            "None",
        ),
    },
    "requests/queue.py": {
        "the room is for one request of each worker": (
            "pools.count_batch_places() if",
            "pools.count_lanes() if",
        ),
    },
    "scheduling/attempts.py": {
        "a batch is over with its first deadline": ("max(requests, key=", "min(requests, key="),
        "company is forgotten": (
            "worker.id, now, is_batch)",
            "worker.id, now, request is not requests[0])",
        ),
    },
    "scheduling/scheduler.py": {
        "whoever goes with others stays in the queue": (
            "queue.take_batch(batch, pool)",
            "queue.take_batch(batch[:-1], pool)",
        ),
    },
    "requests/request_lifecycle.py": {
        "a wait for company takes all the time there is": (
            "min(wait_s, (ends_at - since) / 2)",
            "min(wait_s, ends_at - since)",
        ),
        "once travels in company": ("arrival.once or arrival.exclusive", "arrival.exclusive"),
    },
    "requests/failed_attempts.py": {
        "a death in company is a strike": (
            "is_strike = is_to_blame and failure in STRIKES",
            "is_strike = failure in STRIKES",
        ),
        "a timeout in company makes a suspect": (
            "(is_to_blame and failure is AttemptFailure.TIMEOUT)",
            "failure is AttemptFailure.TIMEOUT",
        ),
        "a timeout in company excludes the slot": (
            "request.runs.was_shared or is_silent or bool(",
            "bool(",
        ),
        "company is sought again after a death": (
            "placement.must_run_alone or request.history.may_have_run",
            "placement.must_run_alone or request.history.strikes > 0",
        ),
    },
    "outcomes/workers.py": {
        "a worker killed with a batch is said to have one request": (
            "        requests = assignment.requests if assignment is not None else ()\n",
            "        requests = assignment.requests[:1] if assignment is not None else ()\n",
        ),
        "only the first of a batch that fails goes on": (
            "self._requests.open_of(assignment):\n            if worker.id in",
            "self._requests.open_of(assignment)[:1]:\n            if worker.id in",
        ),
        "a batch that fails comes back last first": (
            "self._requests.open_of(assignment):\n            if worker.id in",
            "self._requests.open_of(assignment)[::-1]:\n            if worker.id in",
        ),
        "a worker says anew what it does with a batch": (
            "        if worker is None or worker.state is not State.CONNECTING:\n"
            "            return\n"
            "        self._core.timers.cancel(worker.timer)\n"
            "        worker.timer = None\n",
            "        if worker is not None:\n"
            "            worker.batching = event.batching\n"
            "        if worker is None or worker.state is not State.CONNECTING:\n"
            "            return\n"
            "        self._core.timers.cancel(worker.timer)\n"
            "        worker.timer = None\n",
        ),
    },
    "outcomes/replies.py": {
        "a wrong number of replies is accepted": (
            "        if len(replies) != len(assignment.requests):\n",
            "        if len(replies) < len(assignment.requests):\n",
        ),
        "replies that are missing leave their requests open": (
            "            replies = (_GARBLED,) * len(assignment.requests)\n",
            "            replies = (_GARBLED,) * min(len(replies), len(assignment.requests))\n",
        ),
    },
    "pools/batch_budget.py": {
        "hardly anybody is to be told": ("(23, 29, 37)", "(23, 29, 41)"),
    },
    "dispatcher.py": {
        "the end of a wait for company is told to one worker": (
            "            self._scheduler.serve(worker, now)\n",
            "            self._scheduler.serve(worker, now)\n            return\n",
        ),
    },
}
