"""Count which keys changed their worker, with a reason or without, and which came back."""

import math
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

SETTLED_S = 2.0
"""A key is looked up again so long after the death of its worker."""


@dataclass(frozen=True, slots=True)
class Answer:
    """What became of a request. The times are those of ``time.monotonic()``."""

    key: str | None
    due_at: float
    answered_at: float
    pid: int = 0
    slot: str = ""
    """The name of the worker, which its successor keeps."""
    function: str = ""
    error: str = ""
    """Set if there was no result."""


def percent_moved(answers: Sequence[Answer], died_at: Mapping[int, float]) -> float:
    """Return how many of 100 requests with a key were answered by another process than the key's
    request before, although that process was alive."""
    moved = [
        after.pid != before.pid
        for of_key in _by_key(answers)
        for before, after in pairwise(of_key)
        if died_at.get(before.pid, math.inf) > after.answered_at
    ]
    return _percent(moved)


def percent_returned(answers: Sequence[Answer], died_at: Mapping[int, float]) -> float:
    """Return how many of 100 keys, soon after their process was killed, were with its successor."""
    slots = {answer.pid: answer.slot for answer in answers}
    deaths = [(slots.get(pid), at) for pid, at in died_at.items()]
    returned = []
    for slot, at, later in _after_deaths(answers, died_at):
        # If the successor died as well, it is too early to tell.
        if not any(slot == other and at < when < later.answered_at for other, when in deaths):
            returned.append(later.slot == slot)
    return _percent(returned)


def _after_deaths(
    answers: Sequence[Answer], died_at: Mapping[int, float]
) -> Iterator[tuple[str, float, Answer]]:
    """For each key of a killed process, yield the slot, the time of death and a later answer."""
    for of_key in _by_key(answers):
        for before, after in pairwise(of_key):
            at = died_at.get(before.pid, math.inf)
            later = (answer for answer in of_key if answer.due_at > at + SETTLED_S)
            if at < after.answered_at and (found := next(later, None)):
                yield before.slot, at, found


def _by_key(answers: Sequence[Answer]) -> list[list[Answer]]:
    """Return the results of each key in their order."""
    keys: dict[str, list[Answer]] = defaultdict(list)
    for answer in sorted(answers, key=lambda answer: answer.answered_at):
        if answer.key and not answer.error:
            keys[answer.key].append(answer)
    return list(keys.values())


def _percent(cases: Sequence[bool]) -> float:
    """Return NaN if there was no case, as in a very short run."""
    return 100 * sum(cases) / len(cases) if cases else math.nan
