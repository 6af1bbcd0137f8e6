"""A steady stream of small requests, each of which must run once and be answered at first try."""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.clients import Record, Reply
from tests.support.load import Load, plain_sender
from tests.support.waiting import PATIENCE_S

SLEEP_S = 0.02
BURST = 3
"""So many workers are in use, whichever of the idle ones are preferred."""
TIMEOUTS = {"timeout_ms": int(2000 * PATIENCE_S), "try_timeout_ms": int(1000 * PATIENCE_S)}


class Stream(Load):
    """A load whose handler records each run."""

    def __init__(self, ask: Callable[..., Reply], record: Record, rate_per_s: float) -> None:
        def send(number: int) -> Reply:
            return ask({"sleep_s": SLEEP_S, "record": record.path, "name": str(number)}, **TIMEOUTS)

        super().__init__(send, at_once=4 * BURST, rate_per_s=rate_per_s, burst=BURST)
        self.record = record

    @property
    def pids(self) -> list[int]:
        """Who has answered, in the order of the replies."""
        return [reply.body["pid"] for reply in self.replies]

    def assert_undisturbed(self) -> None:
        """Every request was answered 200 by the first worker that it was given to, and ran once."""
        assert self.endings == {"200": self.sent}
        assert [reply.tried for reply in self.replies if reply.tried] == []
        runs = Counter(run["name"] for run in self.record.every_run())
        assert runs == {str(number): 1 for number in range(self.sent)}


@contextmanager
def stream(address: str, record_path: Path, rate_per_s: float = 80.0) -> Iterator[Stream]:
    """Send until the end of the block. By then all requests have ended."""
    with plain_sender(address) as ask, Stream(ask, Record(record_path), rate_per_s) as requests:
        yield requests
