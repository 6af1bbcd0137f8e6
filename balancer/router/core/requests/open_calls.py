"""Count the open inner calls of each request."""

from collections import Counter

from balancer.protocol.vocabulary import RequestId


class OpenCalls:
    """The number of open inner calls, by their outer request."""

    def __init__(self) -> None:
        self._counts: Counter[int] = Counter()
        self.changed: list[int] = []
        """The outer requests of the calls that have begun or ended since ``take_changes``."""

    def on_begun(self, outer: int) -> None:
        self._counts[outer] += 1
        self.changed.append(outer)

    def on_ended(self, outer: int) -> None:
        self._counts[outer] -= 1
        if not self._counts[outer]:
            del self._counts[outer]
        self.changed.append(outer)

    def take_changes(self) -> list[tuple[RequestId, bool]]:
        """Return the outer requests whose inner calls have begun or ended, and clear that list.
        Each request is paired with True if it has an open inner call now."""
        changes = [(RequestId(outer), outer in self._counts) for outer in self.changed]
        self.changed.clear()
        return changes
