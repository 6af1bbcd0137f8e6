"""Planted bugs in batches."""

from tests.faults.mutants.table_of_requests import Slips

BATCHES: dict[str, Slips] = {
    "scheduling/batches.py": {
        "a request that must run alone joins a batch": (
            "            or other.placement.must_run_alone\n",
            "",
        ),
        "a request that must run alone begins a batch": (
            " or first.placement.must_run_alone:\n",
            ":\n",
        ),
        "a worker that takes no batches gets one": ("worker.batching is Batching.NONE or ", ""),
        "a batch may exceed its limit by one request": (
            "len(found) + 1 >= most",
            "len(found) >= most",
        ),
        "the bytes of a batch are not added up": (
            "        size_bytes += other.arrival.size_bytes\n",
            "        size_bytes = other.arrival.size_bytes\n",
        ),
        "the bytes of a batch have no bound": (
            "            or size_bytes > limits.max_body_bytes\n",
            "",
        ),
        "requests with different try_timeouts share a batch": (
            "            or own_try_timeout_s(other.arrival, limits) != own_s\n",
            "",
        ),
        "a batch compares the try_timeouts as given, not those that count": (
            "own_try_timeout_s(other.arrival, limits) != own_s",
            "(other.arrival.try_timeout_s or limits.try_timeout_s)"
            " != (first.arrival.try_timeout_s or limits.try_timeout_s)",
        ),
        "a request with no time left joins a batch": (
            "            or other.is_too_late_to_try(now, limits)\n",
            "",
        ),
        "a request with no time left begins a batch": (
            "    if first.is_too_late_to_try(now, limits):\n        return []\n",
            "",
        ),
        "a batch skips a request that does not fit, and takes later ones": (
            "            break\n        found",
            "            continue\n        found",
        ),
        "waiting requests are not shared out among the workers": (
            "    return -(-waiting // workers)",
            "    return waiting",
        ),
        "a worker that works one by one always gets a full batch": (
            "max(_share(waiting, pool.serving), pool.service.requests_per_dispatch())",
            "limits.batch_max",
        ),
        "one idle worker of a batch handler takes all waiting requests": (
            "_share(waiting, len(pool.idle))",
            "waiting",
        ),
        "the wait for a batch to fill never ends": (
            " or now >= _wait_ends_at(request, limits):",
            ":",
        ),
        "requests wait to fill a batch for a worker that works one by one": (
            "is_open = (\n            worker.batching is Batching.WHOLE",
            "is_open = (\n            worker.batching is not Batching.NONE",
        ),
        "requests wait on although they fill a batch": (
            " and self._queue.count_in(pool) < limits.batch_max",
            "",
        ),
        "a request that must run alone waits for a batch to fill": (
            "return is_whole and not request.placement.must_run_alone\n",
            "return is_whole\n",
        ),
        "no timer ends the wait for a batch to fill": (
            "self._core.timers.set(ends_at, BatchWaitEnded(pool.name))",
            "None",
        ),
    },
    "requests/queue.py": {
        "retries get extra room for one request per worker, not one batch": (
            "pools.count_batch_places() if",
            "pools.count_lanes() if",
        ),
    },
    "scheduling/attempts.py": {
        "a batch times out at its first deadline": ("max(requests, key=", "min(requests, key="),
        "the first request of a batch is treated as running alone": (
            "worker.id, now, is_batch)",
            "worker.id, now, request is not requests[0])",
        ),
    },
    "scheduling/scheduler.py": {
        "the last request of a batch stays in the queue": (
            "queue.take_batch(batch, pool)",
            "queue.take_batch(batch[:-1], pool)",
        ),
    },
    "requests/request_lifecycle.py": {
        "the wait for a batch may take all of a request's time": (
            "min(wait_s, (ends_at - since) / 2)",
            "min(wait_s, ends_at - since)",
        ),
        "a once request joins a batch": ("arrival.once or arrival.exclusive", "arrival.exclusive"),
    },
    "requests/failed_attempts.py": {
        "the death of a batch's worker is a strike": (
            "is_strike = is_to_blame and failure in STRIKES",
            "is_strike = failure in STRIKES",
        ),
        "the timeout of a batch makes its requests suspects": (
            "(is_to_blame and failure is AttemptFailure.TIMEOUT)",
            "failure is AttemptFailure.TIMEOUT",
        ),
        "the timeout of a batch excludes the slot": (
            "request.runs.was_shared or is_silent or bool(",
            "bool(",
        ),
        "a request joins a batch again after its batch's worker died": (
            "placement.must_run_alone or request.history.may_have_run",
            "placement.must_run_alone or request.suspicion.strikes > 0",
        ),
    },
    "outcomes/workers.py": {
        "the Kill of a worker with a batch names only one request": (
            "        requests = assignment.requests if assignment is not None else ()\n",
            "        requests = assignment.requests[:1] if assignment is not None else ()\n",
        ),
        "only the first request of a failed batch fails over": (
            "self._requests.tried_by(worker.id, assignment):",
            "self._requests.tried_by(worker.id, assignment)[:1]:",
        ),
        "the requests of a failed batch fail over in reverse order": (
            "self._requests.tried_by(worker.id, assignment):",
            "self._requests.tried_by(worker.id, assignment)[::-1]:",
        ),
        "a second WorkerReady changes how a worker takes batches": (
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
        "too many replies to a batch are accepted": (
            "        if len(replies) != len(assignment.requests):\n",
            "        if len(replies) < len(assignment.requests):\n",
        ),
        "too few replies to a batch leave requests open": (
            "            replies = (_GARBLED,) * len(assignment.requests)\n",
            "            replies = (_GARBLED,) * min(len(replies), len(assignment.requests))\n",
        ),
    },
    "pools/batch_budget.py": {
        "workers are asked too rarely how long a request took": ("(23, 29, 37)", "(23, 29, 41)"),
    },
    "dispatcher.py": {
        "only one worker is served when the wait for a batch ends": (
            "            self._scheduler.serve(worker, now)\n",
            "            self._scheduler.serve(worker, now)\n            return\n",
        ),
    },
}
