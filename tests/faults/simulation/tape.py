"""The tape makes and records every random decision of a world, so that it can be replayed.

A tape has a *track* for each part of the world, such as the clients or one slot. So removing a
decision of one part does not shift the decisions of another.

Each decision is a number, and 0 is always the simplest choice: no fault, the shortest time, the
fewest requests. A track that is used up gives 0 for ever. So removing or lowering decisions makes a
world simpler, which ``shrinking.py`` relies on.
"""

from collections.abc import Iterator, Mapping, Sequence
from random import Random

Recording = dict[str, list[int]]
"""The decisions of each track, without the zeros at its end."""


class Track:
    """The decisions of one part of the world. They are random if the track has ``dice``, and
    otherwise come from a recording."""

    __slots__ = ("_dice", "_grid_s", "_recorded", "taken")

    def __init__(self, recorded: Sequence[int], dice: Random | None, grid_s: float) -> None:
        self._recorded = recorded
        self._dice = dice
        self._grid_s = grid_s
        self.taken: list[int] = []

    def below(self, count: int) -> int:
        if self._dice is not None:
            return self._take(int(self._dice.random() * count))
        return self._take(min(self._next_recorded(), count - 1))

    def chance(self, probability: float) -> bool:
        if self._dice is not None:
            return bool(self._take(int(self._dice.random() < probability)))
        return bool(self._take(min(self._next_recorded(), int(probability > 0))))

    def between(self, low: int, high: int) -> int:
        return low + self.below(high - low + 1)

    def choice[T](self, options: Sequence[T]) -> T:
        """Return one of the options. Put the simplest first, and repeat one to make it likelier."""
        return options[self.below(len(options))]

    def repeat(self, low: int, high: int) -> Iterator[int]:
        """Yield 0, 1, 2 and so on, between ``low`` and ``high`` numbers in all.

        The track does not record the count. Instead, each round beyond ``low`` records a 1 before
        its own decisions. So the shrinker can remove one round without changing the others.
        """
        planned = int(self._dice.random() * (high - low + 1)) if self._dice is not None else 0
        for number in range(high):
            if number >= low and not self._goes_on(number < low + planned):
                return
            yield number

    def _goes_on(self, is_planned: bool) -> bool:
        value = int(is_planned) if self._dice is not None else min(self._next_recorded(), 1)
        return bool(self._take(value))

    def duration_s(self, low_s: float, high_s: float) -> float:
        """Return a multiple of the grid's step in this range. The grid is coarse, so that many
        things happen at the same instant."""
        return self.steps_s(round(low_s / self._grid_s), round(high_s / self._grid_s))

    def steps_s(self, low: int, high: int) -> float:
        """Return a duration of ``low`` to ``high`` steps of the grid."""
        return self.between(low, high) * self._grid_s

    def _next_recorded(self) -> int:
        place = len(self.taken)
        return self._recorded[place] if place < len(self._recorded) else 0

    def _take(self, value: int) -> int:
        self.taken.append(value)
        return value


class Tape:
    """The tracks of one world. ``Tape(dice=Random(seed))`` is the tape of a seed, and
    ``Tape(recording)`` replays a recording."""

    def __init__(
        self, recording: Mapping[str, Sequence[int]] | None = None, *, dice: Random | None = None
    ) -> None:
        self._recording = recording or {}
        self._dice = dice
        self._tracks: dict[str, Track] = {}

    def track(
        self, name: str, grid_s: float = 1.0, *, is_apart: bool = False, salt: str = ""
    ) -> Track:
        """Return the track of this name, which must be letters and digits. Only the first call for
        a name sets the grid.

        With ``is_apart`` the track has its own random generator, so that its draws change no other
        track. Two such tracks may draw the same numbers, unless their ``salt`` differs.
        """
        if name not in self._tracks:
            dice = self._dice
            if is_apart and dice is not None:
                dice = Random(repr(dice.getstate()[1][:4]) + salt)
            self._tracks[name] = Track(self._recording.get(name, ()), dice, grid_s)
        return self._tracks[name]

    def taken(self) -> Recording:
        """Return the recording of all decisions so far."""
        stripped = {name: without_last_zeros(track.taken) for name, track in self._tracks.items()}
        return {name: values for name, values in stripped.items() if values}


def without_last_zeros(values: Sequence[int]) -> list[int]:
    end = len(values)
    while end and not values[end - 1]:
        end -= 1
    return list(values[:end])


# --- as text -----------------------------------------------------------------------------------


def to_text(recording: Recording) -> str:
    """Return a recording as text. ``clients:1.0x3.2/a1:4`` has the tracks clients (1, 0, 0, 0, 2)
    and a1 (4)."""
    return "/".join(f"{name}:{'.'.join(_runs(values))}" for name, values in recording.items())


def _runs(values: Sequence[int]) -> Iterator[str]:
    begin = 0
    for end in range(1, len(values) + 1):
        if end == len(values) or values[end] != values[begin]:
            times = end - begin
            yield f"{values[begin]}x{times}" if times > 1 else str(values[begin])
            begin = end


def from_text(text: str) -> Recording:
    """Parse the output of ``to_text``. Raise ValueError if the text is no tape."""
    recording: Recording = {}
    for track in text.split("/") if text else []:
        name, colon, runs = track.partition(":")
        if not colon or not name.isalnum() or name in recording:
            raise ValueError(f"not a tape: {track[:40]!r} is no track")
        recording[name] = [value for run in runs.split(".") for value in _values(run)]
    return recording


def _values(run: str) -> list[int]:
    value, _, times = run.partition("x")
    return [int(value)] * int(times or 1)
