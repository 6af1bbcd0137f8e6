"""Planted bugs in hedging: which requests get a second worker, when, and what becomes of both."""

Slips = dict[str, tuple[str, str]]

HEDGES: dict[str, Slips] = {
    "scheduling/hedging.py": {
        "a request is hedged while others wait": (
            "        if self._queue.count_in(pool) or left_s",
            "        if left_s",
        ),
        "a hedge goes to a worker that has declined": (
            "(one for one in by_preference(pool) if one.slot not in request.excluded)",
            "iter(by_preference(pool))",
        ),
        "no hedge is too many": (
            "        if idle is None or not rules.spend():\n",
            "        if idle is None:\n",
        ),
        "a request is hedged in half the time": (
            "            due_at = _started_at(member) + rules.after_s\n",
            "            due_at = _started_at(member) + rules.after_s / 2\n",
        ),
        "the next slow request is forgotten": (
            "            rules.watch(due_at, pool.name, self._deadlines)\n",
            "",
        ),
        "a new configuration leaves hedging as it was": (
            "            if pool.hedge_rules is not None:\n"
            "                self._deadlines.cancel(pool.hedge_rules.alarm)\n"
            "                pool.hedge_rules = None\n",
            "            if pool.hedge_rules is not None:\n                continue\n",
        ),
    },
    "pools/hedge_rules.py": {
        "a hedge costs one attempt less": (
            "        self._unspent -= self.tries_per_hedge\n",
            "        self._unspent -= self.tries_per_hedge - 1\n",
        ),
        "every second request is slow": ("* 95 // 100", "* 50 // 100"),
        "a long alarm hides the next slow request": (
            "(self.alarm is None or self.alarm.when > due_at)",
            "self.alarm is None",
        ),
    },
    "requests/request_lifecycle.py": {
        "a once request is hedged": (
            "or self.has_hung or self.once or",
            "or self.has_hung or",
        ),
        "a request with a key is hedged": (
            "is_harmless and self.affinity is None and",
            "is_harmless and",
        ),
        "a request that has killed a worker is hedged": (
            "is_harmless = not (self.strikes or self.has_hung",
            "is_harmless = not (self.has_hung",
        ),
        "a third worker gets a slow request": (
            "not self.overdue and all(one.why is not Why.HEDGED for one in self.tried)",
            "not self.overdue",
        ),
        "the second worker is forgotten when the first fails": (
            "            (self.worker, self.tried_at), self.beside = self.beside, None\n",
            "            self.beside = None\n",
        ),
        "the first worker is taken for the one that failed": (
            "            (self.worker, self.tried_at), self.beside = self.beside, other\n",
            "            self.beside = other\n",
        ),
    },
    "outcomes/failover_and_retry.py": {
        "a third worker is asked when one of two has failed": (
            "        if request.worker is not None:\n            return\n        choice",
            "        choice",
        ),
    },
    "requests/requests.py": {},
}
