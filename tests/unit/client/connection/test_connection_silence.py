"""How long a client waits for a silent balancer. The tests tell the connection the time."""

import math
import os
import signal
import socket
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest

from balancer.client.call import DEFAULT_TIMEOUT_S, PackedRequest
from balancer.client.connection import dealer
from balancer.client.connection.connection import Connection
from balancer.client.connection.dealer import heartbeat_timeout_s
from balancer.protocol.net import listener
from balancer.protocol.net.tcp_liveness import CHECK_INTERVAL_S, has_counters
from tests.support.processes import running
from tests.support.waiting import wait_until

BALANCER = """
from tests.support.fakes.fake_balancer import FakeBalancer, silence
up = FakeBalancer(silence)
up.limits["deadline_ms"] = 400_000
print(up.address, flush=True)
"""
needs_counters = pytest.mark.skipif(not has_counters(), reason="needs the byte counters of Linux")


@pytest.fixture(scope="module")
def balancer():
    with running([sys.executable, "-c", BALANCER], stdout=subprocess.PIPE, text=True) as process:
        yield process, process.stdout.readline().strip()


@contextmanager
def frozen_during_calls(balancer, timeouts_s, **options):
    process, address = balancer
    with closing(Connection(address, 0.0, **options)) as link:
        calls = [link.submit(PackedRequest(b"\1", each_s), None, 0.0) for each_s in timeouts_s]
        wait_until(lambda: link.advance(0.0) or all(call.is_sent for call in calls))
        process.send_signal(signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)
        try:
            yield link, calls
        finally:
            process.send_signal(signal.SIGCONT)


def lost_at(link, call):
    times = (step * CHECK_INTERVAL_S for step in range(1, 400))
    return next(now for now in times if link.advance(now) or call.losses)


@needs_counters
@pytest.mark.parametrize(
    ("timeouts_s", "limit_s"),
    [([10], 3), ([30], 3), ([200, 30], 20), ([DEFAULT_TIMEOUT_S], 40), ([3600], 60)],
)
def test_silence_may_last_a_tenth_of_the_longest_timeout(balancer, timeouts_s, limit_s):
    with frozen_during_calls(balancer, timeouts_s) as (link, calls):
        assert limit_s < lost_at(link, calls[0]) <= limit_s + 3


@pytest.mark.slow
def test_one_of_several_addresses_is_left_soon_whatever_the_timeout(balancer, monkeypatch):
    monkeypatch.setattr(dealer, "HEARTBEAT_TIMEOUT_S", 1)
    monkeypatch.setattr(dealer, "HEARTBEAT_TIMEOUT_MAX_S", 3600)
    with frozen_during_calls(balancer, [3600], is_one_of_several=True) as (link, [call]):
        wait_until(lambda: link.advance(0.0) or call.losses)


def test_a_single_ipc_address_gets_the_longest_silence():
    with closing(Connection("ipc://nobody", 0.0)) as link:
        assert link._dealer._socket.heartbeat_timeout == heartbeat_timeout_s(math.inf) * 1000


@needs_counters
def test_the_kernels_limit_on_retransmissions_follows_the_open_calls(balancer):
    with (
        frozen_during_calls(balancer, [3600, 30]) as (link, [long, short]),
        short.dealer._liveness._duplicate() as tcp,
    ):
        link.advance(1.0)
        assert tcp.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 60_000
        link.forget(long)
        link.advance(2.0)
        assert tcp.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 3000


def test_the_clusters_end_of_a_connection_waits_longer_than_any_client():
    idle_s, interval_s, count = listener.KEEPALIVE.values()
    assert idle_s + interval_s * count > heartbeat_timeout_s(math.inf)
