"""Slips with requests that have a key: file of the core, name of the slip, old text, new text."""

from tests.mutants.table_of_requests import Slips

SESSIONS: dict[str, Slips] = {
    "pools/session_affinity.py": {
        "all keys prefer the same worker": (
            "_hash(key_hash + slot.encode())",
            "_hash(slot.encode())",
        ),
        "a request with a key does not wait for its worker": (
            "    if affinity.may_wait:\n        members = members[:1]\n",
            "",
        ),
        "only the worker that is preferred is ever asked": (
            "    if affinity.may_wait:\n        members = members[:1]\n",
            "    members = members[:1]\n",
        ),
        "a request that waits for its worker is taken by another": (
            "        return self.awaited_slot in (None, slot)\n",
            "        return slot != self.key_hash\n",
        ),
        "a worker that is down is waited for": (
            "for member in members if member.state in _IN_ROTATION]",
            "for member in members]",
        ),
        "every answer comes from home": (
            "Sticky.HIT if is_home else Sticky.MOVED",
            "Sticky.HIT",
        ),
    },
    "scheduling/scheduler.py": {
        "who has waited for his worker is not sent to another": (
            "            self._queue.remove(request)\n"
            "            self._attempts.start(request, choice, now)\n",
            "            pass\n",
        ),
        "who has waited for his worker among batches is not looked at": (
            "            self.must_reschedule = True  # alone, it would lose its place\n",
            "            pass\n",
        ),
        "who could have another worker is refused by a full queue": (
            "            self.schedule(request, now, is_joining=True)\n\n    def _wait_or_forward",
            "            self._requests.refuse(request, Reason.QUEUE_FULL, now)\n\n"
            "    def _wait_or_forward",
        ),
        "a full queue moves who is to wait for ever": (
            " or self.limits.sticky_wait_s is None:\n",
            ":\n",
        ),
        "requests that come together are placed as if they had no keys": (
            "                if request.affinity is not None:\n",
            "                if request.affinity is not None and False:\n",
        ),
        "the wait for a worker has no end": (
            "affinity.alarm = self._deadlines.set(ends_at, StickyWaitEnded(request.id))",
            "affinity.alarm = None",
        ),
        "the wait for a worker begins anew with every event": (
            "        if affinity.may_wait and affinity.alarm is None:\n",
            "        if affinity.may_wait:\n            self._deadlines.cancel(affinity.alarm)\n",
        ),
    },
    "scheduling/attempts.py": {
        "after a failed attempt a request waits for its worker again": (
            "request.affinity.reset(may_wait=False)",
            "request.affinity.reset(may_wait=self.limits.sticky_wait_s != 0)",
        ),
    },
    "pools/routes.py": {
        "sessions take turns among pools with weights": (
            "_starting_with(pool_of_key(affinity, match.sharing), match)",
            "_starting_with(self._turns.next(match.sharing), match)",
        ),
    },
    "requests/requests.py": {
        "the wait for a worker outlives its request": (
            "            if request.affinity is not None:\n"
            "                self.deadlines.cancel(request.affinity.alarm)\n",
            "",
        ),
    },
}
