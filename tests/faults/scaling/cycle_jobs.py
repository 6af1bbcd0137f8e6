"""The handler of the cycles. It writes each step of its life into a ledger, and can be held there.

The variable CYCLES_DIRECTORY names the folder of the ledger and of the traps.
"""

import os
import time
from pathlib import Path

from tests.support.history import Journal

DIRECTORY_VARIABLE = "CYCLES_DIRECTORY"
LEDGER = "ledger.jsonl"
SPRUNG = "sprung"
"""A trap is a file with the name of a step. The first worker to reach that step gives it this name,
and waits until it is gone."""


class Worker:
    def setup(self) -> None:
        self._directory = Path(os.environ[DIRECTORY_VARIABLE])
        self._ledger = Journal(self._directory / LEDGER)
        self._name = f"{os.getpid()}.{time.monotonic_ns()}"
        self._reach("starting")

    def __call__(self, request: tuple[int, float]) -> int:
        number, sleep_s = request
        self._reach("working", number)
        time.sleep(sleep_s)
        self._note("worked", number)
        return number

    def close(self) -> None:
        self._reach("leaving")
        self._note("closed")

    def _reach(self, step: str, request: int | None = None) -> None:
        self._note(step, request)
        try:
            (self._directory / step).rename(self._directory / SPRUNG)
        except FileNotFoundError:
            return
        self._note("held", request)
        while (self._directory / SPRUNG).exists():
            time.sleep(0.001)

    def _note(self, step: str, request: int | None = None) -> None:
        self._ledger.append(step, worker=self._name, request=request, at=time.monotonic())
