"""The row that kills workers under load, and counts the requests that are lost or run twice.

The load is not wrk's, because wrk does not count a request that is still open at its end.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from balancer import Client
from tests.support.load import Load, Result
from tests.support.measured_processes import PeerFailed
from tests.support.waiting import wait_until
from tests.tools.benchmarks.concurrency.servers import (
    ASGI,
    FUNCTION,
    OURS,
    Server,
    Setting,
    started,
)
from tests.tools.benchmarks.web.wrk import killing

METHODS = ("GET", "POST")
CALLS = ("call", "once")
"""Requests with even numbers are of the first kind, the others of the second."""


def kills(setting: Setting) -> Iterator[str]:
    """requests that await 100 ms, while a worker is killed every second"""
    yield f"{'':22}kills     sent  answered  error  no response  run twice"
    for name in ("uvicorn", OURS):
        yield from _http_losses(name, setting)
    yield from _call_losses(setting)


def _http_losses(name: str, setting: Setting) -> Iterator[str]:
    with started(name, ASGI, setting.workers, setting.clients) as server:

        def send(number: int) -> Any:
            return server.http.request(METHODS[number % 2], f"/wait?{number}")

        yield from _losses(name, server, send, METHODS, setting)


def _call_losses(setting: Setting) -> Iterator[str]:
    with (
        started(OURS, FUNCTION, setting.workers, setting.clients) as server,
        Client(server.address) as client,
    ):

        def send(number: int) -> Any:
            return client.send(b"%d" % number, once=CALLS[number % 2] == "once")

        yield from _losses(OURS, server, send, CALLS, setting)


def _losses(
    name: str, server: Server, send: Callable[[int], Any], kinds: Sequence[str], setting: Setting
) -> Iterator[str]:
    """Send two kinds of requests in turn. Yield a line for each kind."""
    with Load(send, at_once=setting.clients) as load:
        load.wait_for_more(setting.clients)
        with killing(server.pid, server.runs_path) as killed:
            while (count := len(killed)) < setting.kills:
                wait_until(lambda: len(killed) > count, what="a worker to kill")
    runs = Counter(map(int, Path(server.runs_path).read_bytes().split()))
    if not runs:
        raise PeerFailed(f"{name}: no run was noted")
    for remainder, kind in enumerate(kinds):
        results = [result for result in load.results if result.number % 2 == remainder]
        yield f"{f'{name}, {kind}':22}{len(killed):5}{counts(results, runs)}"


def counts(results: Sequence[Result], runs: Counter[int]) -> str:
    """Return the columns from "sent" to "run twice"."""
    answered = sum(result.ending == "200" for result in results)
    unanswered = sum(result.error is not None for result in results)
    errors = len(results) - answered - unanswered
    repeated = sum(runs[result.number] > 1 for result in results)
    return f"{len(results):9,}{answered:10,}{errors:7,}{unanswered:13,}{repeated:11,}"
