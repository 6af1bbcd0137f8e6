"""Planted bugs in hedging: which requests get a second worker, when, and what becomes of both."""

Slips = dict[str, tuple[str, str]]

HEDGES: dict[str, Slips] = {
    "scheduling/hedging.py": {
        "a request is hedged while others wait": (
            "if self._requests.queue.count_in(pool) or is_too_late",
            "if is_too_late",
        ),
        "a hedge goes to a worker that has declined": (
            "(one for one in preferred if one.slot not in request.placement.excluded)",
            "iter(preferred)",
        ),
        "hedges have no budget": (
            "        if idle is None or not rules.spend():\n",
            "        if idle is None:\n",
        ),
        "a request is hedged in half the time": (
            "            due_at = _started_at(worker) + rules.after_s\n",
            "            due_at = _started_at(worker) + rules.after_s / 2\n",
        ),
        "no timer is set for the next attempt that will become slow": (
            "            rules.watch(due_at, pool.name, self._core.timers)\n",
            "",
        ),
        "a reload leaves the rules for hedges as they were": (
            "            if pool.hedge_rules is not None:\n"
            "                self._core.timers.cancel(pool.hedge_rules.timer)\n"
            "                pool.hedge_rules = None\n",
            "            if pool.hedge_rules is not None:\n                continue\n",
        ),
        "a once request is hedged": ("is_risky or arrival.once or", "is_risky or"),
        "a request with a key is hedged": (
            "is_harmless and placement.affinity is None and",
            "is_harmless and",
        ),
        "a request that has killed a worker is hedged": (" or request.suspicion.strikes > 0", ""),
        "a request is hedged twice": (
            "tried.why is AttemptFailure.HEDGED for tried in history.tried",
            "False for tried in history.tried",
        ),
    },
    "pools/hedge_rules.py": {
        "a hedge costs one attempt less": (
            "        self._unspent -= self.tries_per_hedge\n",
            "        self._unspent -= self.tries_per_hedge - 1\n",
        ),
        "hedges begin at the median time, not at the 95th percentile": (
            "* 95 // 100",
            "* 50 // 100",
        ),
        "a later hedge timer is not moved to an earlier time": (
            "(self.timer is None or self.timer.when > due_at)",
            "self.timer is None",
        ),
    },
    "requests/failed_attempts.py": {
        "the hedge is forgotten when the first attempt fails": (
            "    request.runs.end_current()\n",
            "    request.runs.other_attempt = None\n    request.runs.end_current()\n",
        ),
    },
    "requests/request_parts.py": {
        "the failure of a hedge ends the first attempt": (
            "            self.end_current()\n",
            "",
        ),
    },
    "outcomes/failover.py": {
        "a third worker is asked when one of two has failed": (
            "        if request.runs.has_running_attempt:\n"
            "            return  # the request was hedged, and the second worker goes on with it\n"
            "        request.move(",
            "        if not request.runs.has_running_attempt:\n            request.move(",
        ),
    },
}
