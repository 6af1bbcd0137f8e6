"""The two kinds of load: calls from Python, and GETs from wrk."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.http import HttpClient
from tests.support.waiting import PATIENCE_S
from tests.tools.benchmarks.real_work.jobs import KILLABLE_MS, Request
from tests.tools.benchmarks.web import wrk

IN_FLIGHT = 64
LOST_AFTER_S = 10
WEB_KILL_S = 3
DATA = "x" * 100


@dataclass(frozen=True)
class Calls:
    """A load of calls from this process."""

    run: Callable[[Iterable[Request], float], Iterable[Request]]
    """Keeps ``IN_FLIGHT`` requests open, and yields the answers in any order. A call that fails, or
    is not answered within the given seconds, yields nothing."""

    def rate(self, work_ms: int, seconds: float) -> float:
        """Send calls for this time, and return the calls a second up to the last answer."""
        sent = 0

        def requests() -> Iterator[Request]:
            nonlocal sent
            while not sent or time.perf_counter() < began_at + seconds:
                yield {"number": sent, "ms": work_ms, "data": DATA}
                sent += 1

        began_at = time.perf_counter()
        numbers = [answer["number"] for answer in self.run(requests(), PATIENCE_S)]
        elapsed_s = time.perf_counter() - began_at
        assert sorted(numbers) == list(range(sent)), "not each call was answered exactly once"
        return sent / elapsed_s

    def lost_in_kill(self, kill_file: Path) -> int:
        def requests() -> Iterator[Request]:
            for number in range(IN_FLIGHT):
                yield {"number": number, "ms": KILLABLE_MS, "data": DATA}
            kill_file.touch()

        answers = self.run(requests(), LOST_AFTER_S)
        return IN_FLIGHT - len({answer["number"] for answer in answers})


@dataclass(frozen=True)
class Gets:
    """A load of GET requests from wrk."""

    server: HttpClient

    def rate(self, work_ms: int, seconds: float) -> float:
        """Return the answers a second. wrk runs only for whole seconds."""
        figures = wrk.load(self.server, (f"/{work_ms}", "GET"), max(1, round(seconds)), IN_FLIGHT)
        assert figures["errors"] == figures["unanswered"] == 0
        return figures["answers"] / figures["seconds"]

    def lost_in_kill(self, kill_file: Path) -> int:
        threading.Timer(0.5, kill_file.touch).start()
        figures = wrk.load(self.server, (f"/{KILLABLE_MS}", "GET"), WEB_KILL_S, IN_FLIGHT)
        return figures["errors"] + figures["unanswered"]
