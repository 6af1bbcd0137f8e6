"""The rows that compare answers a second. The servers of a row take turns."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from statistics import median
from typing import NamedTuple

from balancer import Client
from tests.support.load import Load
from tests.support.measured_processes import PeerFailed
from tests.tools.benchmarks.concurrency.servers import (
    ASGI,
    FUNCTION,
    OURS,
    WSGI,
    Server,
    Setting,
    started,
)
from tests.tools.benchmarks.web import wrk
from tests.tools.benchmarks.web.measured_function import WAIT_S

WARM_UP_S = 1
WITHOUT = "without --concurrency"


class Turn(NamedTuple):
    answers_per_s: float
    cpu_us: float
    """The processor time of the server for one answer."""


def asgi(setting: Setting) -> Iterator[str]:
    """FastAPI, a handler that awaits 100 ms"""
    yield from _beside("uvicorn", ASGI, "/wait", setting, {OURS: setting.clients})


def wsgi(setting: Setting) -> Iterator[str]:
    """Flask, a handler that sleeps for 100 ms"""
    yield from _beside("gunicorn", WSGI, "/wait", setting, {OURS: setting.clients})


def trivial(setting: Setting) -> Iterator[str]:
    """FastAPI, a handler that returns at once"""
    yield from _beside("uvicorn", ASGI, "/items/1", setting, {OURS: setting.clients, WITHOUT: 1})


def function(setting: Setting) -> Iterator[str]:
    """an async function that awaits 100 ms, called through Client"""
    with (
        started(OURS, FUNCTION, setting.workers, setting.clients) as server,
        Client(server.address) as client,
    ):
        _call_turn(server, client, setting.clients, WARM_UP_S)
        turns = [
            _call_turn(server, client, setting.clients, setting.turn_s)
            for _ in range(setting.rounds)
        ]
    possible_per_s = setting.clients / WAIT_S
    yield f"{'possible':22}{possible_per_s:7,.0f} answers a second"
    yield f"{_figures(OURS, turns)}, {_ratio(turns, [possible_per_s] * len(turns))}"


def _beside(
    peer: str, app: str, path: str, setting: Setting, concurrencies: Mapping[str, int]
) -> Iterator[str]:
    """Compare the peer with one cluster for each of the named concurrencies."""
    with ExitStack() as stack:
        servers = {peer: stack.enter_context(started(peer, app, setting.workers, setting.clients))}
        for name, concurrency in concurrencies.items():
            servers[name] = stack.enter_context(started(OURS, app, setting.workers, concurrency))
        turns = _take_turns(servers, path, setting)
    yield _figures(peer, turns[peer])
    peers_per_s = [turn.answers_per_s for turn in turns[peer]]
    for name in concurrencies:
        yield f"{_figures(name, turns[name])}, {_ratio(turns[name], peers_per_s)}"


def _take_turns(
    servers: Mapping[str, Server], path: str, setting: Setting
) -> dict[str, list[Turn]]:
    for server in servers.values():
        _http_turn(server, path, setting.clients, WARM_UP_S)
    turns: dict[str, list[Turn]] = {name: [] for name in servers}
    order = [*servers]
    for _ in range(setting.rounds):
        for name in order:
            turns[name].append(_http_turn(servers[name], path, setting.clients, setting.turn_s))
        order.reverse()
    return turns


def _http_turn(server: Server, path: str, clients: int, seconds: int) -> Turn:
    before_s = server.cpu_s()
    figures = wrk.load(server.http, (path, "GET"), seconds, clients)
    answers = figures["answers"]
    if figures["errors"] or figures["unanswered"] or not answers:
        raise PeerFailed(f"requests have failed: {figures}")
    return Turn(answers / figures["seconds"], (server.cpu_s() - before_s) / answers * 1e6)


def _call_turn(server: Server, client: Client, clients: int, seconds: int) -> Turn:
    """Make as many calls as are possible in this time, and see how long they take."""
    count = clients * round(seconds / WAIT_S)
    before_s = server.cpu_s()
    with Load(lambda _: client.send(b""), at_once=clients, count=count) as load:
        load.wait()
    if load.endings != {"200": count}:
        raise PeerFailed(f"calls have failed: {load}")
    elapsed_s = max(result.ended_at for result in load.results) - load.started_at
    return Turn(count / elapsed_s, (server.cpu_s() - before_s) / count * 1e6)


def _figures(name: str, turns: Sequence[Turn]) -> str:
    answers_per_s = median(turn.answers_per_s for turn in turns)
    cpu_us = median(turn.cpu_us for turn in turns)
    return f"{name:22}{answers_per_s:7,.0f} answers a second, {cpu_us:5,.0f} µs of CPU each"


def _ratio(turns: Sequence[Turn], others_per_s: Sequence[float]) -> str:
    """Return the median and the range of the rounds' ratios."""
    ratios = [turn.answers_per_s / other for turn, other in zip(turns, others_per_s, strict=True)]
    return f"ratio {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
