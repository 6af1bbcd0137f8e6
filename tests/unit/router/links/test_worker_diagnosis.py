"""What the diagnosis finds at an address."""

import os
import selectors
import socketserver
import sys
from contextlib import closing
from http.server import BaseHTTPRequestHandler
from itertools import count

import pytest
import zmq

from balancer.protocol.wire.zmtp.worker_handshake import (
    CURRENT,
    OPTIONAL_TIMEOUT_S,
    Capabilities,
    examine,
)
from balancer.router.links.endpoint_reconnect import Endpoints
from balancer.router.links.loss_causes import LossCause
from balancer.router.links.worker_diagnosis import Diagnosis
from balancer.worker.sockets.rep_socket import RepSocket, RouterSocket
from tests.support.fakes.old_workers import (
    GREETING_3_0,
    READY,
    SIGNATURE,
    old_worker,
    sending,
    serving,
)
from tests.support.fakes.worker_peers import peer
from tests.support.ports import free_address
from tests.support.waiting import wait_until


def diagnose(address, times_out=lambda number, delay_s: False):
    """The result. The timers that ``times_out`` chooses fire at once, the others never. Timer 0
    waits for the connection, timer 1 for the first bytes."""
    results, due, numbers = [], [], count()

    def after(delay_s, call):
        if times_out(next(numbers), delay_s):
            due.append(call)

    def turn():
        for key, _ in selector.select(0 if due else 0.01):
            key.data()
        if due:
            due.pop(0)()

    with selectors.DefaultSelector() as selector:
        Diagnosis(selector, after, results.append, examine()).start(address)
        (result,) = wait_until(lambda: results, what="a result", step=turn)
        assert not selector.get_map()
    return result


ABSTRACT = pytest.param(
    "ipc://@diagnosis-{pid}",
    marks=pytest.mark.skipif(sys.platform != "linux", reason="only Linux has abstract sockets"),
)


@pytest.mark.parametrize("address", ["tcp://127.0.0.1:*", "ipc://*", ABSTRACT])
def test_a_current_worker_is_found_and_gets_no_message(address):
    with peer(address.format(pid=os.getpid())) as worker:
        assert diagnose(worker.address.replace("127.0.0.1", "localhost")) == CURRENT
        assert not worker.has_message()


@pytest.mark.parametrize("kind", [RepSocket, RouterSocket])
def test_the_socket_of_our_own_worker_is_recognized(kind):
    with zmq.Context() as context, closing(kind(context, "tcp://127.0.0.1:*", 1000)) as socket:
        assert diagnose(socket.endpoint) == CURRENT._replace(runs_this_package=True)


@pytest.mark.parametrize(
    ("handler", "sends_ready", "answers_heartbeats"),
    [
        (old_worker(1), False, False),
        (sending(b"\x05\x00name"), False, False),
        (old_worker(2), False, False),
        (sending(GREETING_3_0 + READY + b"\x04\x05\x04PONG"), True, True),
    ],
)
def test_old_versions_are_told_apart(handler, sends_ready, answers_heartbeats):
    with serving(handler) as address:
        assert diagnose(address) == Capabilities(sends_ready, answers_heartbeats)


def test_a_worker_of_version_3_0_may_wait_for_us_and_ignore_heartbeats():
    with serving(old_worker(3)) as address:
        found = diagnose(address, lambda _, delay_s: delay_s == OPTIONAL_TIMEOUT_S)
    assert found == Capabilities(sends_ready=True, answers_heartbeats=False)


@pytest.mark.parametrize("name", ["PUB", "SUB", "PUSH", "PULL", "REQ", "DEALER", "PAIR", "ROUTER"])
def test_a_wrong_socket_type_is_named(name):
    with zmq.Context() as context, context.socket(getattr(zmq, name)) as socket:
        socket.bind("tcp://127.0.0.1:*")
        wrong = f"its socket type is {name}: a worker needs a REP socket"
        assert diagnose(socket.last_endpoint.decode()) == (CURRENT if name == "ROUTER" else wrong)


@pytest.mark.parametrize("mechanism", ["CURVE", "PLAIN"])
def test_a_security_mechanism_is_named(mechanism):
    with zmq.Context() as context, context.socket(zmq.REP) as socket:
        socket.set(getattr(zmq, f"{mechanism}_SERVER"), 1)
        socket.bind("tcp://127.0.0.1:*")
        assert f"requires {mechanism}" in diagnose(socket.last_endpoint.decode())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("handler", "reason"),
    [
        (sending(b"HTTP/1.1 400 Bad Request\r\n\r\n"), "speaks HTTP"),
        (sending(b"SSH-2.0-Server\r\n"), "does not speak"),
        (sending(b"\x05\0\0\0\x0a8.0\0"), "does not speak"),
        (socketserver.BaseRequestHandler, "closes"),
        (sending(SIGNATURE + b"\x01\x07"), "type is PULL"),
        (sending(SIGNATURE + b"\x01\xf0"), "does not speak"),
        (sending(GREETING_3_0 + b"\x06" + b"\xff" * 8), "does not speak"),
        (sending(GREETING_3_0 + b"\x04\x0a\x05ERROR\x03400"), "refuses"),
    ],
)
def test_other_servers_are_described(handler, reason):
    with serving(handler) as address:
        assert reason in diagnose(address)


def test_a_web_server_that_waits_for_a_whole_request_is_described():
    with serving(BaseHTTPRequestHandler) as address:
        assert "speaks HTTP" in diagnose(address, lambda number, _: number == 1)


def test_a_silent_server_is_described():
    with serving(sending(b"")) as address:
        assert "does not answer" in diagnose(address, lambda number, _: number >= 1)


def test_a_wrong_port_or_path_is_described(tmp_path):
    assert diagnose(free_address()) == diagnose(f"ipc://{tmp_path}/none") == LossCause.NO_LISTENER


def test_a_diagnosis_ends_when_its_address_is_replaced_or_removed():
    with selectors.DefaultSelector() as selector, peer() as first, peer() as second:
        endpoints = Endpoints(None, lambda _: False, selector, None, lambda *_: None)
        for worker in (first, second):
            endpoints.add("slot", worker.address, probe=False)
            assert len(selector.get_map()) == 1
        endpoints.remove("slot")
        assert not selector.get_map()
