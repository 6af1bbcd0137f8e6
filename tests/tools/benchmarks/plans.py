"""What a load process is asked to do, and what it found: the words between it and a benchmark."""

import random
from dataclasses import asdict, dataclass
from typing import Any

VARIANTS = 256
"""So many different requests take turns, that an answer to the wrong one is seen."""
VARIANTS_OF_MANY_BYTES = 4
MANY_BYTES = 100_000


@dataclass(frozen=True, slots=True)
class Plan:
    """A load: so many requests are kept outstanding."""

    outstanding: int
    seconds: float
    size_bytes: int = 100
    """Of a request for ``jobs.echo``."""
    cpu_s: float = 0.0
    """If it is set, the requests are for ``jobs.work``, and take this processor time."""
    requests_max: int = 1_000_000
    warm_up: int = 200
    """Requests before, that do not count."""

    def to_words(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_words(cls, words: dict[str, Any]) -> Plan:
        return cls(**words)

    def requests(self) -> list[Any]:
        """The requests that take turns."""
        if self.cpu_s:
            return [[number, self.cpu_s] for number in range(VARIANTS)]
        count = VARIANTS_OF_MANY_BYTES if self.size_bytes >= MANY_BYTES else VARIANTS
        source = random.Random(self.size_bytes)
        return [source.randbytes(self.size_bytes) for _ in range(count)]


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of a load."""

    latencies_s: list[float]
    """Of the requests that were answered with their echo."""
    wrong: int
    """Answers that were not the echo of their request, refusals among them."""
    unanswered: int
    elapsed_s: float
    """To the last answer."""
    cpu_s: dict[str, float]
    """Of each process, by pid, that of the load itself among them."""
    ended: int = 0
    """Processes that did not live to the end of the load: their time is not known."""

    @property
    def answered(self) -> int:
        return len(self.latencies_s)

    def to_words(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_words(cls, words: dict[str, Any]) -> Outcome:
        return cls(**words)
