"""Every limit that can be set reaches the balancer, and has its answer when it is reached."""

import socket
import time
from contextlib import ExitStack

import pytest

from balancer.protocol.default_limits import DEFAULT_WAIT_S, Limits
from tests.support.clients import asker, plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import NEVER_MS, WORK, wait_for_queue, wait_until_all
from tests.support.fakes.zmtp_dealer import GREETING, READY
from tests.support.waiting import PATIENCE_S

ONE_WORKER = (WORK, "-w", "1", *LONG_TIMEOUTS)
UNLIMITED = {"timeout_ms": NEVER_MS, "try_timeout_ms": NEVER_MS}


@pytest.fixture(scope="module")
def small():
    limits = ("--client-limit", "3", "--queue-limit", "4", "--queue-limit-bytes", "2000")
    with LaunchedCluster(*ONE_WORKER, *limits, "--max-body", "1000") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def short():
    with LaunchedCluster(*ONE_WORKER, "--try-timeout", "200ms", "--deadline", "300ms") as cluster:
        yield cluster


@pytest.fixture
def clients(request):
    """Three clients of the test's cluster, whose only worker is idle."""
    (name,) = {"small", "short"} & set(request.fixturenames)
    cluster = request.getfixturevalue(name)
    wait_until_all(cluster, "idle")
    with ExitStack() as stack:
        yield [stack.enter_context(asker(cluster.address)) for _ in range(3)]


def hold(cluster, client, gate):
    """Keep the only worker busy until the gate opens."""
    number = client.send({"until": gate.path}, **UNLIMITED)
    cluster.wait_for_holder()
    return number


def assert_refused_after(client, limit_s, status, reason, job, **header):
    sent_at = time.monotonic()
    reply = client.ask(job, **header)
    assert (reply.status, reply.reason) == (status, reason)
    assert reply.at - sent_at >= limit_s
    return reply


def test_clients_leave_descriptors_for_workers_that_come_back():
    """Of 256 clients have half, however many come: with more none would be left for a new link."""
    limited = ("sh", "-c", 'ulimit -n 256; exec "$@"', "sh")
    with ExitStack() as stack:
        cluster = stack.enter_context(LaunchedCluster(*ONE_WORKER, prefix=limited))
        client = stack.enter_context(asker(cluster.address))
        assert client.ask({}).status == 200
        host, _, port = cluster.address.removeprefix("tcp://").rpartition(":")
        for _ in range(400):
            other = stack.enter_context(socket.create_connection((host, int(port)), PATIENCE_S))
            other.sendall(GREETING + READY)
        cluster.wait_for_log("connection limit reached: 128 clients")
        cluster.kill("work-1")
        assert client.ask({}).status == 200
        cluster.wait_for_log("back after")


# --- numbers and sizes ----------------------------------------------------------------------------


def test_a_request_above_client_limit_gets_a_429(small, clients, gate):
    accepted = [hold(small, clients[0], gate), clients[0].send({}), clients[0].send({})]
    refused = clients[0].ask({})
    assert (refused.status, refused.reason) == (429, "client_limit")
    other = clients[1].send({})
    wait_for_queue(small, 3)
    gate.open()
    assert [clients[0].reply(number).status for number in accepted] == [200] * 3
    assert clients[1].reply(other).status == 200
    assert clients[0].ask({}).status == 200


def test_a_flood_of_429s_leaves_one_line_in_the_log(gate):
    with (
        LaunchedCluster(*ONE_WORKER, "--client-limit", "1") as cluster,
        asker(cluster.address) as client,
    ):
        held = hold(cluster, client, gate)
        assert {reply.status for reply in client.ask_at_once(100, {})} == {429}
        assert "raise client_limit" in cluster.wait_for_log("answered 429")
        gate.open()
        assert client.reply(held).status == 200
    assert cluster.log().count("answered 429") == 1


def test_a_request_above_queue_limit_gets_a_503(small, clients, gate):
    accepted = [(clients[0], hold(small, clients[0], gate))]
    accepted += [(client, client.send({})) for client in clients[:2] * 2]
    wait_for_queue(small, 4)
    refused = clients[2].ask({})
    assert (refused.status, refused.reason) == (503, "queue_full")
    assert refused.fields["may_have_run"] is False
    gate.open()
    assert [client.reply(number).status for client, number in accepted] == [200] * 5


def test_a_request_above_queue_limit_bytes_gets_a_503(small, clients, gate):
    large = {"ballast": bytes(850)}
    accepted = [(clients[0], hold(small, clients[0], gate))]
    accepted += [(clients[1], clients[1].send(large)) for _ in range(2)]
    wait_for_queue(small, 2)
    refused = clients[2].ask(large)
    assert (refused.status, refused.reason) == (503, "queue_full")
    accepted += [(clients[2], clients[2].send({}))]
    wait_for_queue(small, 3)
    gate.open()
    assert [client.reply(number).status for client, number in accepted] == [200] * 4


def test_a_request_above_max_body_gets_a_413(small, clients):
    refused = clients[0].ask({"ballast": bytes(1000)})
    assert (refused.status, refused.reason) == (413, "too_large")
    assert clients[0].ask({"ballast": bytes(900)}).status == 200


def test_a_tiny_max_body_leaves_room_for_handshakes_and_headers():
    with (
        LaunchedCluster("workers.demo:echo", "-w", "1", "--max-body", "16") as cluster,
        plain_client(cluster.address) as client,
    ):
        assert client.ask("hello")["body"] == "hello"
        assert client.ask("hello " * 3)["reason"] == "too_large"


# --- times ----------------------------------------------------------------------------------------


def test_a_request_that_waits_beyond_its_deadline_gets_a_504_and_never_runs(
    short, clients, record, gate
):
    client = clients[0]
    first = hold(short, client, gate)
    # This one would end first if the cluster had kept the default.
    witness = client.send({}, timeout_ms=int(DEFAULT_WAIT_S * 1000), try_timeout_ms=NEVER_MS)
    refused = assert_refused_after(client, 0.3, 504, "deadline", {"record": record.path})
    assert (refused.fields["attempts"], refused.fields["may_have_run"]) == (0, False)
    gate.open()
    assert [client.reply(number).status for number in (first, witness)] == [200, 200]
    assert client.ask({}, **UNLIMITED).status == 200
    assert record.runs() == []


def test_an_attempt_beyond_try_timeout_on_the_only_worker_gets_a_503(short, clients, gate):
    # With the default try_timeout, this deadline would end the request.
    timeout_ms = int(Limits().try_timeout_s * 1000)
    job = {"until": gate.path}
    refused = assert_refused_after(clients[0], 0.2, 503, "exhausted", job, timeout_ms=timeout_ms)
    assert refused.tried == [("work-1", "timeout")]


def test_a_client_may_ask_for_less_time(small, clients, gate):
    assert_refused_after(clients[0], 0.15, 504, "deadline", {"until": gate.path}, timeout_ms=150)


def test_deadline_max_caps_the_timeout_that_a_client_asks_for(gate):
    times = ("--try-timeout", "100ms", "--deadline", "200ms", "--deadline-max", "400ms")
    with LaunchedCluster(*ONE_WORKER, *times) as cluster, asker(cluster.address) as client:
        assert_refused_after(client, 0.4, 504, "deadline", {"until": gate.path}, **UNLIMITED)
        gate.open()


def test_a_request_that_waits_beyond_queue_timeout_gets_a_503(gate):
    with (
        LaunchedCluster(*ONE_WORKER, "--queue-timeout", "200ms") as cluster,
        asker(cluster.address) as client,
    ):
        first = hold(cluster, client, gate)
        refused = assert_refused_after(client, 0.2, 503, "queue_timeout", {})
        assert refused.fields["may_have_run"] is False
        gate.open()
        assert client.reply(first).status == 200


# --- who is asked ---------------------------------------------------------------------------------


def test_with_on_empty_next_pool_only_one_worker_of_a_pool_is_asked():
    options = ("-w", "2", "--on-empty", "next_pool")
    with (
        LaunchedCluster("workers.demo:server1", *options) as cluster,
        asker(cluster.address) as client,
    ):
        cluster.wait_for_workers(2)
        refused = client.ask("nonsense")
    assert (refused.reason, len(refused.tried)) == ("exhausted", 1)


def test_with_one_strike_a_request_that_kills_a_worker_is_poisoned():
    with (
        LaunchedCluster("workers.demo:crash", "-w", "1", "--strikes", "1") as cluster,
        asker(cluster.address) as client,
    ):
        refused = client.ask("SIGKILL")
    assert (refused.status, refused.reason) == (500, "poisoned")
    assert refused.tried == [("crash-1", "died")]
