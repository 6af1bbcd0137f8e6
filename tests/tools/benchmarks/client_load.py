"""Echoes through our own clients, and through a bare socket: ``client_load ADDRESS WAY``.

The ways are ``client``, ``submit``, ``async`` and ``bare``.
"""

import asyncio
import os
import sys
import time
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import cycle, islice
from typing import Any

import msgpack
import zmq

from balancer import AsyncClient, Client
from tests.support.measured_processes import die_with
from tests.tools.benchmarks.load import ANSWER_TIMEOUT_S, Tally, serve_plans
from tests.tools.benchmarks.plans import Plan

SUBMITTED_AHEAD = 1000
"""How many futures the load holds. The client has only 64 of them in flight."""


class Echoes:
    """The payloads of a plan. It notes their results, which must come in the same order."""

    def __init__(self, plan: Plan, tally: Tally) -> None:
        self._payloads = islice(cycle(plan.requests()), plan.requests_max)
        self._tally = tally
        self._open: deque[tuple[Any, float]] = deque()
        tally.started_at = time.perf_counter()
        self._ends_at = tally.started_at + plan.seconds

    def __iter__(self) -> Iterator[Any]:
        for payload in self._payloads:
            self._open.append((payload, now := time.perf_counter()))
            yield payload
            if now >= self._ends_at:
                return

    def note(self, result: Any) -> None:
        payload, sent_at = self._open.popleft()
        self._tally.note(sent_at, result == payload)

    def note_all(self, results: Iterable[Any]) -> None:
        for result in results:
            self.note(result)


class BareDealer:
    """What a user would write with pyzmq and msgpack alone. It has no timeout for each request, and
    does not notice a lost connection."""

    def __init__(self, address: str) -> None:
        self._socket = zmq.Context.instance().socket(zmq.DEALER)
        self._socket.linger = 0
        self._socket.rcvtimeo = int(ANSWER_TIMEOUT_S * 1000)
        self._socket.connect(address)

    def map(self, payloads: Iterable[Any], window: int) -> Iterator[Any]:
        send, more = self._socket.send, int(zmq.SNDMORE)  # send_multipart is slower
        numbered, results = enumerate(payloads), {}
        in_flight = taken = 0
        while True:
            for number, payload in islice(numbered, window - in_flight):
                send(number.to_bytes(4), more)
                send(b"", more)
                send(msgpack.packb(payload))
                in_flight += 1
            if not in_flight:
                return
            id, _, reply = self._socket.recv_multipart()
            results[int.from_bytes(id)] = msgpack.unpackb(reply).get("body")
            in_flight -= 1
            while taken in results:
                yield results.pop(taken)
                taken += 1


def submit_all(client: Client, payloads: Iterable[Any]) -> Iterator[Any]:
    futures: deque[Any] = deque()
    for payload in payloads:
        futures.append(client.submit(payload))
        if len(futures) == SUBMITTED_AHEAD:
            yield futures.popleft().result()
    yield from (future.result() for future in futures)


async def map_on_loop(client: AsyncClient, echoes: Echoes, window: int) -> None:
    async for result in client.map(echoes, window=window):
        echoes.note(result)


def main(address: str, way: str) -> None:
    """The way ``client`` uses ``call`` for one request in flight, and ``map`` for more."""
    client: Any = {"bare": BareDealer, "async": AsyncClient}.get(way, Client)(address)
    loop = asyncio.Runner()

    def play(plan: Plan, tally: Tally) -> None:
        echoes = Echoes(plan, tally)
        if way == "async":
            loop.run(map_on_loop(client, echoes, plan.outstanding))
        elif way == "submit":
            echoes.note_all(submit_all(client, echoes))
        elif way == "client" and plan.outstanding == 1:
            echoes.note_all(client.call(payload) for payload in echoes)
        else:
            echoes.note_all(client.map(echoes, window=plan.outstanding))

    serve_plans(play, list)


if __name__ == "__main__":
    die_with(os.getppid())
    main(*sys.argv[1:])
