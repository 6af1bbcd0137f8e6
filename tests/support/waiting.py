"""Waiting for a condition."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

PATIENCE_S = 60.0
"""How long a test waits for anything. Only a failing test waits so long."""

NEVER_S = 600.0
"""A duration that no test outlasts: for the timeout or the sleep that must not be waited for."""


class Gate:
    """A file that a handler waits for, so that the test decides when a request ends."""

    def __init__(self, path: Path) -> None:
        self.path = str(path)

    def open(self) -> None:
        Path(self.path).touch()

    def close(self) -> None:
        Path(self.path).unlink(missing_ok=True)


def wait_until[T](
    condition: Callable[[], T], *, what: str = "", step: Callable[[], object] | None = None
) -> T:
    """Return the first true value of the condition. Fail if there is none within ``PATIENCE_S``.

    ``step`` runs between two checks instead of a pause, for example one turn of an event loop.
    """
    began_at = time.monotonic()
    while not (found := condition()):
        waited_s = time.monotonic() - began_at
        assert waited_s < PATIENCE_S, f"not within {PATIENCE_S:g} s: {what or condition}"
        if step is None:
            time.sleep(_pause_s(waited_s))
        else:
            step()
    return found


def sample_until[T](measure: Callable[[], T], is_settled: Callable[[T], bool]) -> T:
    """Return the first sample that is settled, or the last one within ``PATIENCE_S``.

    Judge this sample, not a later one. Even an idle process opens a file for a moment.
    """
    samples = []

    def has_settled() -> bool:
        samples.append(measure())
        return is_settled(samples[-1])

    with suppress(AssertionError):
        wait_until(has_settled)
    return samples[-1]


async def wait_until_async[T](condition: Callable[[], T], *, what: str = "") -> T:
    """``wait_until`` for a coroutine."""
    began_at = time.monotonic()
    while not (found := condition()):
        waited_s = time.monotonic() - began_at
        assert waited_s < PATIENCE_S, f"not within {PATIENCE_S:g} s: {what or condition}"
        await asyncio.sleep(_pause_s(waited_s))
    return found


def _pause_s(waited_s: float) -> float:
    # A check can cost a cluster a millisecond or two, so a long wait checks less often.
    return min(0.005 + waited_s / 10, 0.05)
