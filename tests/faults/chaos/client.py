"""A client process: asks all the time and writes down every operation, until SIGTERM.

``python -m tests.faults.chaos.client SHELL ADDRESS HISTORY NAME SEED [proxy] [pauses]`` where SHELL
is one of sync and async (our own clients), req and dealer (pyzmq alone). It finishes what is in
flight and ends with code 0; it ends, too, with whoever started it.
"""

import asyncio
import itertools
import os
import random
import signal
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgpack
import zmq

from balancer.client import AsyncClient, Client
from balancer.protocol.wire.reply import Reply, Try
from tests.faults.chaos import request_kinds
from tests.faults.chaos.pauses import CHECK_INTERVAL_S, Pauses
from tests.faults.chaos.raw_connection import RawConnection
from tests.faults.chaos.request_kinds import Request
from tests.support.history import Journal, Operation, Outcome, digest
from tests.support.waiting import PATIENCE_S

THREADS = 2
TASKS = 4
WINDOW = 3
THINK_S = (0.002, 0.03)
GIVE_UP_AFTER_S = PATIENCE_S
"""How long past its deadline a client that was written by hand waits for a reply."""
POLL_MS = 20
BACK_OFF_S = (0.05, 0.1)
"""How long to wait where the next request would fare no better."""


class Recorder:
    """One client's part of the history."""

    def __init__(self, path: str, name: str, shell: str, *, via_proxy: bool) -> None:
        self._journal = Journal(path)
        self._name = name
        self._shell = shell
        self._via_proxy = via_proxy
        self._numbers = itertools.count(1)

    def invoke(self, request: Request) -> tuple[str, dict[str, Any]]:
        """Write down that the request is being sent; the name of the operation, and its payload."""
        op = f"{self._name}-{next(self._numbers)}"
        self._journal.invoke(
            Operation(
                op=op,
                client=self._name,
                shell=self._shell,
                via_proxy=self._via_proxy,
                kind=request.kind,
                once=request.once,
                timeout_s=request.timeout_s,
                invoked_at=time.monotonic(),
                is_patient=request.is_patient,
            )
        )
        return op, request.payload(op)

    def complete(self, op: str, reply: Reply) -> None:
        at = time.monotonic()
        body = digest(reply.body) if reply.status == 200 else None
        tried = tuple((attempt.worker, attempt.why) for attempt in reply.tried)
        tried_ms = tuple(attempt.ms for attempt in reply.tried)
        ending = (reply.status, reply.reason, reply.attempts, reply.may_have_run)
        self._journal.complete(Outcome(op, at, *ending, body, tried, tried_ms))

    def complete_raw(self, op: str, frame: bytes) -> Reply:
        """The same, of a reply as it came."""
        fields = msgpack.unpackb(frame)
        names = ("status", "reason", "attempts", "may_have_run", "body")
        tried = tuple(Try(**attempt) for attempt in fields.get("tried", ()))
        reply = Reply(**{name: fields[name] for name in names if name in fields}, tried=tried)
        self.complete(op, reply)
        return reply

    def give_up(self, op: str, *, is_disconnected: bool) -> None:
        reason = "disconnected" if is_disconnected else ""
        self._journal.complete(Outcome(op, time.monotonic(), None, reason))


class Stop:
    """Whether it is time to end, or to pause."""

    def __init__(self, pauses: Pauses) -> None:
        self._pauses = pauses
        self._parent = os.getppid()
        self._is_asked = False
        signal.signal(signal.SIGTERM, self._ask)

    def _ask(self, *_: object) -> None:
        self._is_asked = True

    @property
    def is_due(self) -> bool:
        return self._is_asked or os.getppid() != self._parent

    @property
    def is_paused(self) -> bool:
        return self._pauses.is_on


def think_s(dice: random.Random, reply: Reply | None = None) -> float:
    """How long to wait before the next request."""
    return dice.uniform(*(BACK_OFF_S if reply is not None and is_hopeless(reply) else THINK_S))


def is_hopeless(reply: Reply) -> bool:
    return reply.reason in ("draining", "no_workers")


# --- our own clients ----------------------------------------------------------------------------


def ask_in_threads(address: str, recorder: Recorder, dice: random.Random, stop: Stop) -> None:
    with Client(address) as client:

        def ask(dice: random.Random) -> None:
            while not stop.is_due:
                if stop.is_paused:
                    time.sleep(CHECK_INTERVAL_S)
                    continue
                request = request_kinds.ordinary(dice)
                op, payload = recorder.invoke(request)
                reply = client.send(payload, timeout=request.timeout_s, once=request.once)
                recorder.complete(op, reply)
                time.sleep(think_s(dice, reply))

        seeds = [random.Random(dice.random()) for _ in range(THREADS)]
        threads = [threading.Thread(target=ask, args=(seed,)) for seed in seeds]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()


def send(
    client: AsyncClient, recorder: Recorder, request: Request
) -> tuple[str, asyncio.Task[Reply]]:
    """Begin one request, and write it down. Return its operation, and the task with its reply."""
    op, payload = recorder.invoke(request)

    async def carry_out() -> Reply:
        reply = await client.send(
            payload, timeout=request.timeout_s, try_timeout=request.try_timeout_s, once=request.once
        )
        recorder.complete(op, reply)
        return reply

    return op, asyncio.create_task(carry_out())


async def ask_in_tasks(address: str, recorder: Recorder, dice: random.Random, stop: Stop) -> None:
    async with AsyncClient(address) as client:

        async def ask() -> None:
            while not stop.is_due:
                if stop.is_paused:
                    await asyncio.sleep(CHECK_INTERVAL_S)
                    continue
                _, reply = send(client, recorder, request_kinds.ordinary(dice))
                await asyncio.sleep(think_s(dice, await reply))

        await asyncio.gather(*(ask() for _ in range(TASKS)))


# --- clients that were written with pyzmq alone -------------------------------------------------


def header_of(request: Request) -> bytes:
    header = {"timeout_ms": int(request.timeout_s * 1000), "once": request.once}
    return bytes(msgpack.packb(header))


def ask_by_req(address: str, recorder: Recorder, dice: random.Random, stop: Stop) -> None:
    """One at a time; what gets no reply costs the socket."""
    connection = RawConnection(zmq.REQ, address)
    while not stop.is_due:
        if connection.has_ended():
            connection.renew()
        if stop.is_paused:
            time.sleep(CHECK_INTERVAL_S)
            continue
        request = request_kinds.ordinary(dice)
        op, payload = recorder.invoke(request)
        connection.socket.send_multipart([header_of(request), msgpack.packb(payload)])
        until = time.monotonic() + request.timeout_s + GIVE_UP_AFTER_S
        has_ended, reply = False, None
        while not (connection.socket.poll(POLL_MS) or has_ended or time.monotonic() > until):
            has_ended = connection.has_ended()
        if connection.socket.poll(0):
            reply = recorder.complete_raw(op, connection.socket.recv())
        else:
            recorder.give_up(op, is_disconnected=has_ended)
        if has_ended or reply is None:
            connection.renew()
        time.sleep(think_s(dice, reply))
    connection.close()


def ask_by_dealer(address: str, recorder: Recorder, dice: random.Random, stop: Stop) -> None:
    """Several in flight; whatever arrives is written down, so that no second reply stays unseen."""
    connection = RawConnection(zmq.DEALER, address)
    open_until: dict[str, float] = {}
    asks_at = 0.0
    while open_until or not stop.is_due:
        may_ask = not stop.is_due and not stop.is_paused and time.monotonic() >= asks_at
        if len(open_until) < WINDOW and may_ask:
            request = request_kinds.ordinary(dice)
            op, payload = recorder.invoke(request)
            open_until[op] = time.monotonic() + request.timeout_s + GIVE_UP_AFTER_S
            frames = [op.encode(), b"", header_of(request), msgpack.packb(payload)]
            connection.socket.send_multipart(frames)
        has_ended = connection.has_ended()
        wait_ms = int(think_s(dice) * 1000)
        while connection.socket.poll(wait_ms):
            id, _, frame = connection.socket.recv_multipart()
            reply = recorder.complete_raw(id.decode(), frame)
            asks_at = time.monotonic() + (think_s(dice, reply) if is_hopeless(reply) else 0.0)
            open_until.pop(id.decode(), None)
            wait_ms = 0
        now = time.monotonic()
        for op in [op for op, until in open_until.items() if has_ended or now > until]:
            del open_until[op]
            recorder.give_up(op, is_disconnected=has_ended)
        if has_ended:
            connection.renew()
    connection.close()


SHELLS: dict[str, Callable[[str, Recorder, random.Random, Stop], None]] = {
    "sync": ask_in_threads,
    "async": lambda *arguments: asyncio.run(ask_in_tasks(*arguments)),
    "req": ask_by_req,
    "dealer": ask_by_dealer,
}


def main() -> int:
    shell, address, history, name, seed, *words = sys.argv[1:]
    recorder = Recorder(history, name, shell, via_proxy="proxy" in words)
    pauses = Pauses(Path(history).parent, has_range="pauses" in words)
    SHELLS[shell](address, recorder, random.Random(seed), Stop(pauses))
    return 0


if __name__ == "__main__":
    sys.exit(main())
