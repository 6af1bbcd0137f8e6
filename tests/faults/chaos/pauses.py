"""The pauses in the load: between two rounds, and at times on a range."""

import time
from pathlib import Path

PERIOD_S = 4.0
PAUSE_S = 1.5
CHECK_INTERVAL_S = 0.02


class Pauses:
    """All callers look at one file and one clock, so they pause together."""

    def __init__(self, directory: Path, *, has_range: bool) -> None:
        self._file = directory / "pause"
        self._has_range = has_range

    def begin(self) -> None:
        self._file.touch()

    def end(self) -> None:
        self._file.unlink()

    @property
    def is_on(self) -> bool:
        return (self._has_range and time.monotonic() % PERIOD_S < PAUSE_S) or self._file.exists()
