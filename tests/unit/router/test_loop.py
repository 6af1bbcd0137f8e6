"""The balancer's main loop, and what its process asks of the system."""

import gc
import json
import resource
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import msgpack
import pytest

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import WorkerId
from balancer.router.core.actions import Forward
from balancer.router.links.worker_socket import Target
from balancer.router.loop import SOCKETS_MAX, Server
from balancer.router.transport import STALL_S, Transport
from balancer.system.process.descriptor_limit import raise_descriptor_limit
from tests.support.clients import asker
from tests.support.ports import free_address
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

LATE_LINK = """
import json, socket, threading
import zmq
from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.router.links import worker_heartbeat, worker_socket
from balancer.router.loop import LauncherGone, Server

worker_socket.HANDSHAKE_IVL_MS = worker_heartbeat.HEARTBEAT_TIMEOUT_MS = 600_000
ours, theirs = socket.socketpair()
pool = PoolConfig(name="w", handler="jobs:handle", workers=1)
server = Server(Config(bind="tcp://127.0.0.1:*", pools=(pool,)), theirs)

def serve():
    try:
        server.run()
    except LauncherGone:
        pass

def worker(context):
    peer = context.socket(zmq.REP)
    peer.linger = 0
    port = peer.bind_to_random_port("tcp://127.0.0.1")
    def answer():
        try:
            while True:
                peer.recv_multipart()
                peer.send(b"here")
        except zmq.ContextTerminated:
            peer.close()
    threading.Thread(target=answer, daemon=True).start()
    return f"tcp://127.0.0.1:{port}"

def dial(incarnation, address):
    order = {"op": "dial", "slot": "w-1", "incarnation": incarnation, "endpoint": address}
    order |= {"mark_path": "", "beside": False}
    ours.sendall(json.dumps(order).encode() + b"\\n")

def wait_for(op):
    return next(m for m in map(json.loads, lines) if m["op"] == op)["incarnation"]

threading.Thread(target=serve, daemon=True).start()
lines = ours.makefile("rb")
context = zmq.Context()
old, new = worker(context), worker(context)
dial(2, new)
assert wait_for("ready") == 2
dial(1, old)
assert wait_for("released") == 1
ours.sendall(b'{"op": "status", "id": 1}\\n')
snapshot = next(m for m in map(json.loads, lines) if m["op"] == "status")
assert snapshot["workers"]["w-1"]["state"] == "idle", snapshot
lines.close()
ours.close()
context.term()
"""


DESCRIPTORS_MAX = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
"""How many this user may have; negative if there is no limit."""


@pytest.fixture
def low_limit():
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, DESCRIPTORS_MAX))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_the_limit_of_descriptors_is_raised_as_far_as_allowed(low_limit):
    raised = raise_descriptor_limit()
    assert raised == resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    if DESCRIPTORS_MAX == resource.RLIM_INFINITY:  # macOS may refuse more than 10,240
        assert 10_240 <= raised <= 1 << 20
    else:
        assert raised == min(DESCRIPTORS_MAX, 1 << 20)


@pytest.mark.skipif(0 <= DESCRIPTORS_MAX < 3000, reason="descriptors run out before sockets do")
def test_there_are_sockets_for_more_workers_than_libzmq_allows_by_itself(low_limit, tmp_path):
    workers = 400  # libzmq's own limit, 1023 sockets, is reached at 341
    raise_descriptor_limit()
    with closing(Transport(Limits(), "many", SOCKETS_MAX)) as transport:
        for number in range(workers):
            worker = WorkerId(f"w-{number}", 1)
            transport.links.dial(Target(worker, f"ipc://{tmp_path}/none", is_ours=True))
        assert len(transport.links.open) == workers


def test_a_link_that_connects_after_a_newer_one_is_released():
    subprocess.run([sys.executable, "-c", LATE_LINK], cwd=PROJECT, check=True, timeout=PATIENCE_S)


@pytest.fixture
def served(worker, low_limit, monkeypatch):
    """Yield a running balancer, and the socket of its one local worker."""
    monkeypatch.setattr(gc, "freeze", lambda: None)
    pool = PoolConfig(name="w", handler="jobs:handle", workers=1)
    with ExitStack() as stack:
        launcher, theirs = map(stack.enter_context, socket.socketpair())
        server = Server(Config(bind=free_address(), pools=(pool,)), theirs)
        stack.callback(server._transport.close)
        stack.enter_context(ThreadPoolExecutor(1)).submit(server.run)
        stack.callback(launcher.close)
        order = {"op": "dial", "slot": "w-1", "incarnation": 1, "endpoint": worker.address}
        order |= {"mark_path": "", "beside": False}
        launcher.sendall(json.dumps(order).encode() + b"\n")
        worker.receive()  # the first ping
        worker.reply(b"here")
        yield server, worker


def test_a_pause_right_after_a_forward_does_not_time_out_a_reply_that_is_there(served):
    """From the second request on, the pause comes while the balancer still reads what has arrived
    during the pause before."""
    server, worker = served

    def reply_during_a_pause(_forward):
        worker.receive()
        worker.reply(msgpack.packb("done"))
        time.sleep(5 * STALL_S)

    server._transport.add_action_listener(Forward, reply_during_a_pause)
    with asker(server._config.bind) as client:
        replies = [client.ask("work", try_timeout_ms=10) for _ in range(3)]
    assert [(reply.status, reply.tried) for reply in replies] == [(200, [])] * 3
