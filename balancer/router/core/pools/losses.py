"""Record which of a pool's workers are lost or at risk, for the rules in
``requests/containment.py``.
"""

BROKEN_FROM = 2


class Losses:
    """The slots of one pool that have lost a worker, or that run a suspect."""

    def __init__(self) -> None:
        self.absent: set[str] = set()
        """The slots whose worker has left the rotation, until one is back. A slot that has had no
        worker yet is not among them, because a first load is no loss."""
        self.away: set[str] = set()
        """Those of ``absent`` whose worker is being replaced, or will be unless it replies."""
        self.suspects: dict[str, set[int]] = {}
        """For each slot that runs a suspect: the lanes that do, or 0 for a worker without lanes."""
        self.at_risk: set[str] = set()
        """The slots that are away, or that run a suspect."""
        self.crashed: dict[str, int] = {}
        """The slots whose worker has died during a request, and that have not replied since. Each
        has the number of those deaths that no suspect explains."""
        self.broken: set[str] = set()
        """Those of ``crashed`` with at least BROKEN_FROM such deaths."""

    def set_away(self, slot: str, is_away: bool) -> None:
        if is_away:
            self.away.add(slot)
        else:
            self.away.discard(slot)
        self._update_risk(slot)

    def add_suspect(self, slot: str, lane: int) -> None:
        self.suspects.setdefault(slot, set()).add(lane)
        self.at_risk.add(slot)

    def record_death(self, slot: str, *, is_explained: bool) -> None:
        """Record that a worker has died in a request. ``is_explained`` means that it ran only
        suspects, or requests that are counted already."""
        self.crashed[slot] = self.crashed.get(slot, 0) + (not is_explained)
        if self.crashed[slot] >= BROKEN_FROM:
            self.broken.add(slot)

    def record_reply(self, slot: str, lane: int) -> bool:
        """Record a reply from this lane. Return True if that may let a waiting request go on."""
        had_crashed = self.crashed.pop(slot, None) is not None
        self.broken.discard(slot)
        lanes = self.suspects.get(slot, set())
        had_suspect = lane in lanes
        lanes.discard(lane)
        if not lanes:
            self.forget_suspects(slot)
        return had_crashed or had_suspect

    def forget_suspects(self, slot: str) -> None:
        self.suspects.pop(slot, None)
        self._update_risk(slot)

    def forget(self, slot: str) -> None:
        """Forget a slot that has left the pool."""
        for slots in (self.absent, self.away, self.at_risk, self.broken):
            slots.discard(slot)
        self.suspects.pop(slot, None)
        self.crashed.pop(slot, None)

    def _update_risk(self, slot: str) -> None:
        if slot in self.away or slot in self.suspects:
            self.at_risk.add(slot)
        else:
            self.at_risk.discard(slot)
