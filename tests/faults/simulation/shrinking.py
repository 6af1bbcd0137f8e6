"""Shrink a failing tape to a simpler one that fails in the same way, so that it is easy to read.

A tape is the list of a world's random decisions (see ``tape.py``). The shrinker first removes parts
of it or sets them to 0, and then lowers single values.
"""

from collections.abc import Callable, Iterator

from tests.faults.simulation.tape import Recording, to_text, without_last_zeros

Cost = tuple[int, ...]
Retry = Callable[[Recording], tuple[Cost, Recording] | None]
"""Plays a recording. If it fails in the same way, returns how complex the world was, and the
decisions that the world really used. Otherwise returns None."""
Variants = Callable[[list[int], int, int], Iterator[list[int]]]
"""Yields the lists that could replace a track's values. Only ``values[begin:end]`` may change."""

RUNS_MAX = 2_000


class Shrinker:
    """A greedy search: it goes on from every simpler tape that fails in the same way."""

    def __init__(
        self, cost: Cost, recording: Recording, retry: Retry, runs_max: int = RUNS_MAX
    ) -> None:
        self.best = recording
        self.runs = 0
        self._cost = cost
        self._retry = retry
        self._runs_max = runs_max
        self._known: set[str] = {to_text(recording)}

    def run(self) -> Recording:
        """Shrink until no change helps or the replays are used up. Return the simplest tape."""
        before: Recording = {}
        while before != self.best and not self._is_over():
            before = self.best
            parts = 1
            # Coarse cuts in every track before fine ones in any: small worlds are played faster.
            while parts <= 2 * max(map(len, self.best.values()), default=0):
                self._pass(parts, _leave_out)
                self._pass(parts, _flatten)
                parts *= 2
            self._pass(None, _lower)
        return self.best

    def _is_over(self) -> bool:
        return self.runs >= self._runs_max

    def _pass(self, parts: int | None, variants: Variants) -> None:
        """Split each track into ``parts`` parts, and try the variants of each part. With None, each
        value is a part."""
        for name in sorted(self.best, key=lambda name: -len(self.best[name])):
            length = len(self.best.get(name, ()))
            size = length // parts if parts is not None else 1
            if length:
                self._walk(name, max(1, size), variants)

    def _walk(self, name: str, size: int, variants: Variants) -> None:
        begin = len(self.best.get(name, ()))
        # From the end, because what is decided late has the fewest consequences.
        while begin > 0 and not self._is_over():
            begin = max(0, min(begin, len(self.best.get(name, ()))) - size)
            values = self.best.get(name, [])
            for variant in variants(values, begin, begin + size):
                if self._try({**self.best, name: variant}):
                    break

    def _try(self, candidate: Recording) -> bool:
        candidate = {n: v for n, values in candidate.items() if (v := without_last_zeros(values))}
        text = to_text(candidate)
        if text in self._known or self._is_over() or _weight(candidate) >= _weight(self.best):
            return False
        self._known.add(text)
        self.runs += 1
        again = self._retry(candidate)
        if again is None:
            return False
        cost, taken = again
        if (cost, _weight(taken)) >= (self._cost, _weight(self.best)):
            return False
        self._cost, self.best = cost, taken
        return True


def _weight(recording: Recording) -> tuple[int, int, int]:
    """Return a key that sorts simpler tapes first: by the number of decisions other than 0, then by
    the number of all decisions, then by their sum."""
    tracks = recording.values()
    return (
        sum(len(values) - values.count(0) for values in tracks),
        sum(len(values) for values in tracks),
        sum(sum(values) for values in tracks),
    )


def _leave_out(values: list[int], begin: int, end: int) -> Iterator[list[int]]:
    yield values[:begin] + values[end:]


def _flatten(values: list[int], begin: int, end: int) -> Iterator[list[int]]:
    segment = values[begin:end]
    if any(segment):
        yield values[:begin] + [0] * len(segment) + values[end:]


def _lower(values: list[int], begin: int, end: int) -> Iterator[list[int]]:
    """Yield the track with the value at ``begin`` lowered: to 1, to its half, or by one."""
    if end - begin == 1 and begin < len(values):
        value = values[begin]
        for lower in dict.fromkeys((1, value // 2, value - 1)):
            if 0 < lower < value:
                yield [*values[:begin], lower, *values[end:]]
