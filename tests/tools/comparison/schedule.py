"""The requests of a run: the same for every cluster, at the same times."""

import random
from dataclasses import dataclass
from pathlib import Path

RATE_PER_S = 100
KEYS = 50
KILL_EVERY_S = 1.0


@dataclass(frozen=True, slots=True)
class Request:
    path: str
    """The path of the URL, and the route in this project."""
    key: str | None = None
    kill_file: str | None = None
    """Set if the request kills its first worker, which creates this file before."""

    @property
    def payload(self) -> dict[str, str]:
        return {"kill": self.kill_file} if self.kill_file else {}


def plan(seconds: float, seed: int, kill_folder: Path | None = None) -> list[Request]:
    """Return images without a key and texts with one, in random order. With ``kill_folder``, one
    request in every second kills its worker."""
    source = random.Random(seed)
    per_kill = int(RATE_PER_S * KILL_EVERY_S)
    requests = []
    for number in range(int(seconds * RATE_PER_S)):
        kill_file = str(kill_folder / str(number)) if kill_folder else None
        is_text = source.random() < 0.5
        key = f"user-{source.randrange(KEYS)}"
        requests.append(
            Request(
                path=f"texts/{number}" if is_text else f"images/{number}",
                key=key if is_text else None,
                kill_file=kill_file if number % per_kill == per_kill // 2 else None,
            )
        )
    return requests


def deaths(kill_folder: Path) -> dict[int, float]:
    """Return when each killed process died, by its pid."""
    words = (file.read_text().split() for file in kill_folder.iterdir())
    return {int(pid): float(died_at) for pid, died_at in words}
