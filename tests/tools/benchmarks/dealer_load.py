"""The load of all that speak ZeroMQ: one raw DEALER. ``dealer_load JSON_ENDPOINTS [KEY]``."""

import json
import os
import sys
import time
from typing import Any

import msgpack
import zmq

from balancer.protocol.net.keys.curve import protect_client
from balancer.protocol.net.keys.key_file import read_secrets
from tests.support.measured_processes import die_with
from tests.tools.benchmarks.load import ANSWER_TIMEOUT_S, Tally, serve_plans
from tests.tools.benchmarks.plans import Plan

BODY_AT = 6
"""Where the value begins in our balancer's answer: after the map's first byte and ``body``."""

_LAST = 0
_MORE = int(zmq.SNDMORE)


class DealerLoad:
    """Each request goes out as its number, an empty frame and the payload, and so it comes back."""

    def __init__(self, endpoints: list[str], key: str = "") -> None:
        self._context = zmq.Context()
        self._context.max_sockets = 1024
        self._socket = self._context.socket(zmq.DEALER)
        self._socket.linger = 0
        self._socket.rcvtimeo = int(ANSWER_TIMEOUT_S * 1000)
        self._socket.sndtimeo = int(ANSWER_TIMEOUT_S * 1000)
        if key:
            protect_client(self._socket, read_secrets(key)[0])
        for endpoint in endpoints:
            self._socket.connect(endpoint)
        self._numbers = 0
        self._open: dict[int, tuple[bytes, float]] = {}
        """Payload and time of each request that is not answered."""

    def play(self, plan: Plan, tally: Tally) -> None:
        payloads = [msgpack.packb(request) for request in plan.requests()]
        tally.started_at = time.perf_counter()
        try:
            self._keep_outstanding(plan, tally, payloads)
        except zmq.Again:
            tally.unanswered = len(self._open)
            self._open.clear()

    def _keep_outstanding(self, plan: Plan, tally: Tally, payloads: list[bytes]) -> None:
        """As soon as one is answered, the next is sent, so long as there is time."""
        ends_at = tally.started_at + plan.seconds
        variants = len(payloads)
        sent = min(plan.outstanding, plan.requests_max)
        for number in range(sent):
            self._send(payloads[number % variants], time.perf_counter())
        while self._open:
            now = self._receive(tally)
            if now < ends_at and sent < plan.requests_max:
                self._send(payloads[sent % variants], now)
                sent += 1

    def _send(self, payload: bytes, at: float) -> None:
        number = self._numbers = self._numbers + 1
        self._open[number] = payload, at
        self._socket.send(number.to_bytes(4, "big"), _MORE)
        self._socket.send(b"", _MORE)
        self._socket.send(payload, _LAST)

    def _receive(self, tally: Tally) -> float:
        """Take one answer; an answer to nothing that is open is a wrong one. Returns the time."""
        number, _, reply = self._socket.recv_multipart()
        payload, sent_at = self._open.pop(int.from_bytes(number, "big"), (b"", 0.0))
        return tally.note(sent_at, is_echo(reply, payload))


def is_echo(reply: bytes, payload: bytes) -> bool:
    """Whether a reply is, or is our balancer's answer that carries, the payload as it was sent."""
    if reply == payload or (payload and reply.startswith(payload, BODY_AT)):
        return True
    answer: Any = msgpack.unpackb(reply)
    is_ours = isinstance(answer, dict) and answer.get("status") == 200
    return is_ours and bool(payload) and msgpack.packb(answer.get("body")) == payload


if __name__ == "__main__":
    die_with(os.getppid())
    serve_plans(DealerLoad(json.loads(sys.argv[1]), *sys.argv[2:]).play, list)
