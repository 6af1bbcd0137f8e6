"""Find in the log of a cluster how the worker of a call has died."""

from collections.abc import Callable, Iterable, Iterator
from itertools import dropwhile, takewhile
from typing import Any, NamedTuple, TypeVar

from balancer.embedded import call_runner
from balancer.wire.reply import Try

_REMEMBERED_MAX = 1000
"""Entries of calls that succeeded at the next try are never asked for."""
_CALLER = call_runner.__file__
_PLANNED = f"exited with code {call_runner.EXIT_CALLS_MAX}"
_ALREADY_SAID = ("try_failed", "refused", "hung")
"""Events that the exception of the call reports."""
K = TypeVar("K")
V = TypeVar("V")


class Death(NamedTuple):
    """How a worker has ended."""

    cause: str
    """For example ``was killed by SIGSEGV``."""
    stack: str
    """The lines of the call itself, as faulthandler prints them."""


class WorkerDeaths:
    """Reads the log. One thread may call ``on_record``, and another one ``find``."""

    def __init__(self, on_news: Callable[[], None]) -> None:
        self._on_news = on_news
        self._requests: dict[Try, str] = {}
        """The balancer's name of the request. Neither its reply nor the worker tells it."""
        self._deaths: dict[tuple[str, str], Death | None] = {}
        """By request and worker. None stands for a death that will have nothing to do with the
        request."""
        self._crash_output: dict[int, list[str]] = {}
        """What a crashing worker has printed so far, by pid."""

    def find(self, attempt: Try) -> Death | None:
        """Return how this try ended, or None as long as the log does not say it. Ask only once
        after that: a later try may have the same worker, cause and duration."""
        request = self._requests.get(attempt, "")
        death = self._deaths.get((request, attempt.worker))
        if death is not None:
            self._requests[attempt] = ""
        return death

    def on_record(self, record: dict[str, Any]) -> bool:
        """Read a record. Return True if it needs not be passed on."""
        if record.get("output"):
            line = record["text"].removeprefix("| ")
            return "pid" in record and self._on_output(record["pid"], line)
        event = record.get("event")
        if event == "try_failed":
            attempt = Try(record["worker"], record["why"], record["ms"])
            _remember(self._requests, attempt, record["request"])
            if attempt.why == "undelivered":
                self._ignore_death((record["request"], attempt.worker))
            self._on_news()  # this may come after the worker's end
        elif event == "died":
            self._on_died(record)
        return event in _ALREADY_SAID or record.get("cause") == _PLANNED

    def on_end(self) -> None:
        self._on_news()

    def _on_output(self, pid: int, line: str) -> bool:
        if line.startswith("Fatal Python error: "):
            _remember(self._crash_output, pid, [])
        lines = self._crash_output.get(pid)
        if lines is None:
            return False
        lines.append(line)
        return True

    def _ignore_death(self, key: tuple[str, str]) -> None:
        """Forget the death of a worker that had not read the request, or ignore it when it comes.
        The worker's next process may get the request, and die in a way of its own."""
        if self._deaths.pop(key, None) is None:
            _remember(self._deaths, key, None)

    def _on_died(self, record: dict[str, Any]) -> None:
        output = self._crash_output.pop(record.get("pid", 0), [])  # a failed start has no pid
        if record.get("request") is None:
            record["text"] = "\n".join([record["text"], *output])
            return
        key = record["request"], record["worker"]
        if self._deaths.get(key, self) is None:
            del self._deaths[key]
            return
        cause = record["cause"].replace("killed", "was killed")
        death = Death(cause, "\n".join(_frames_of_call(output)))
        _remember(self._deaths, key, death)
        self._on_news()


def _frames_of_call(output: Iterable[str]) -> Iterator[str]:
    """Return the frames of the thread that crashed, without those that every call has."""
    lines = dropwhile(lambda line: not line.startswith("Current thread"), output)
    next(lines, None)
    return takewhile(lambda line: line.strip() and _CALLER not in line, lines)


def _remember(entries: dict[K, V], key: K, value: V) -> None:
    entries[key] = value
    if len(entries) > _REMEMBERED_MAX:
        del entries[next(iter(entries))]
