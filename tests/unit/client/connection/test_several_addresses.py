"""A call goes to the first address that is connected and has not refused it."""

import asyncio
import shutil
import socket
import subprocess
import threading
from contextlib import ExitStack, closing
from time import monotonic, sleep

import pytest

from balancer.client import AsyncClient, Client
from balancer.client.call import PackedRequest
from balancer.client.connection import several_addresses
from balancer.client.connection.addresses import Target
from balancer.protocol.net.keys.curve import new_secret
from balancer.protocol.vocabulary import Reason
from tests.support.cluster import LaunchedCluster, run_cluster_command
from tests.support.fakes.fake_balancer import answered, balancing, held, refused
from tests.support.machines.key_files import write_keys
from tests.support.ports import free_address, free_port
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

REFUSALS = [Reason.NO_WORKERS, Reason.QUEUE_FULL, Reason.DRAINING]


@pytest.fixture(autouse=True)
def patient_start(monkeypatch):
    """On a slow machine, too, the first call goes to the first address."""
    monkeypatch.setattr(several_addresses, "FIRST_WAIT_S", PATIENCE_S)


def refusing(reason, **options):
    return balancing(lambda asked: refused(reason, **options))


def named(name, port=0):
    return balancing(lambda asked: answered(name), port)


def client_of(*balancers, key=None):
    return Client([getattr(one, "address", one) for one in balancers], timeout=NEVER_S, key=key)


@pytest.mark.parametrize("once", [False, True])
@pytest.mark.parametrize("reason", REFUSALS)
def test_a_refused_call_goes_to_the_next_address(reason, once):
    with refusing(reason) as first, named("b") as second, client_of(first, second) as client:
        assert client.call(1, once=once) == "b"
        assert (len(first.asked), len(second.asked)) == (1, 1)


def test_the_asyncio_client_and_the_command_follow_the_same_rule():
    async def call():
        async with AsyncClient([first.address, second.address]) as client:
            return await client.call(1)

    with refusing(Reason.NO_WORKERS) as first, named("b") as second:
        assert asyncio.run(call()) == "b"
        words = ["call", "--connect", first.address, "--connect", second.address, "x"]
        done = subprocess.run(run_cluster_command(*words), capture_output=True, text=True)
        assert (done.stdout, len(first.asked)) == ("b\n", 2)


@pytest.mark.parametrize("other", [*REFUSALS, None])
def test_the_caller_gets_the_refusal_when_each_address_has_given_one_or_is_gone(other):
    with ExitStack() as stack:
        first = stack.enter_context(refusing(Reason.QUEUE_FULL, retry_after_s=2))
        second = stack.enter_context(refusing(other)) if other else free_address()
        client = stack.enter_context(client_of(first, second))
        futures = [client.submit(number) for number in range(20)]
        replies = [one.exception(PATIENCE_S).reply for one in futures]
        assert {(one.status, one.may_have_run) for one in replies} == {(503, False)}
        assert {one.reason for one in replies} <= {"queue_full", "no_workers"}
        assert sorted(one.payload for one in first.asked) == [*range(20)]
        if other:
            assert sorted(one.payload for one in second.asked) == [*range(20)]


@pytest.mark.parametrize(
    "answer",
    [
        refused(Reason.QUEUE_FULL, may_have_run=True),
        refused(Reason.EXHAUSTED),
        answered("queue_full"),
    ],
    ids=["may have run", "exhausted", "a result"],
)
def test_any_other_answer_is_final(answer):
    with balancing(lambda _: answer) as first, named("b") as b, client_of(first, b) as client:
        assert client.send(1).body != "b"
        assert not b.asked


def test_an_accepted_call_stays_and_later_ones_avoid_the_address_that_has_refused(monkeypatch):
    def answer(asked):
        return held(asked) if asked.payload == "accepted" else refused(Reason.QUEUE_FULL)

    monkeypatch.setattr(several_addresses, "ASKED_LAST_S", NEVER_S)
    with balancing(answer) as first, named("b") as second, client_of(first, second) as client:
        accepted = client.submit("accepted")
        first.wait_for(1)
        assert [client.call(number) for number in range(3)] == ["b"] * 3
        first.release()
        assert accepted.result(PATIENCE_S) == "accepted"
        assert [one.payload for one in first.asked] == ["accepted", 0]


@pytest.mark.slow
def test_calls_return_to_the_first_address_when_it_is_back():
    with named("a") as first, named("b") as second, client_of(first, second) as client:
        assert client.call(1) == "a"
        first.stop()
        assert client.call(1) == "b"
        with named("a again", first.port):
            wait_until(lambda: client.call(1) == "a again")


def test_a_call_waits_for_the_next_cluster_while_all_stop_or_are_gone():
    with refusing(Reason.DRAINING) as first, client_of(first, free_address()) as client:
        call = client.submit(1)
        first.wait_for(2)
        first.stop()
        with named("next", first.port):
            assert call.result(PATIENCE_S) == "next"


@pytest.fixture
def names(monkeypatch):
    """The hosts of each name. The look-up of any other name lasts until the end of the test."""
    table, is_over, look_up = {}, threading.Event(), socket.getaddrinfo

    def getaddrinfo(name, *arguments, **options):
        if isinstance(name, str):  # a number
            return look_up(name, *arguments, **options)
        if name.decode() not in table:
            is_over.wait()
            raise socket.gaierror(socket.EAI_AGAIN, "no answer")
        return [look_up(host, *arguments, **options)[0] for host in table[name.decode()]]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    yield table
    is_over.set()


@pytest.mark.slow
def test_a_name_stands_for_all_its_addresses_and_is_looked_up_again(names):
    names["jobs.test"] = ["::1", "127.0.0.2"]
    with named("a") as up, client_of(f"tcp://jobs.test:{up.port}") as client:
        assert client.send(1, timeout=0.1).reason == "unreachable"
        names["jobs.test"] = ["::1", "127.0.0.2", "127.0.0.1"]
        assert client.call(1) == "a"


@pytest.mark.parametrize("place", [0, 1])
def test_a_look_up_that_hangs_holds_up_neither_another_address_nor_close(names, place, monkeypatch):
    monkeypatch.setattr(several_addresses, "FIRST_WAIT_S", 0.05)
    with named("a") as up:
        addresses = [up]
        addresses.insert(place, "tcp://silent.test:5555")
        with client_of(*addresses) as client:
            assert client.call(1) == "a"


@pytest.mark.slow
def test_a_name_reaches_a_cluster_on_ipv6_with_a_key_file_that_is_gone(names, tmp_path):
    names["jobs.test"], port = ["127.0.0.1", "::1"], free_port()
    key = write_keys(tmp_path / "cluster.key", new_secret())
    with (
        LaunchedCluster("workers.demo:echo", "-w", "1", "--key", key, bind=f"tcp://[::1]:{port}"),
        client_of(f"tcp://jobs.test:{port}", key=shutil.copy(key, tmp_path / "copy")) as client,
    ):
        (tmp_path / "copy").unlink()
        assert client.call(1, timeout=PATIENCE_S) == 1


def test_a_repeated_id_goes_to_the_cluster_that_knows_it(monkeypatch):
    def answer(asked):
        return refused(Reason.QUEUE_FULL) if asked.payload == "other" else answered("a")

    monkeypatch.setattr(several_addresses, "ASKED_LAST_S", NEVER_S)
    with balancing(answer) as first, named("b") as second, client_of(first, second) as client:
        calls = [("pay", "x"), ("other", "y"), ("pay", "x"), ("pay", "z")]
        assert [client.call(one, once=True, id=id) for one, id in calls] == ["a", "b", "a", "b"]


def test_a_cluster_that_lets_a_call_expire_unrun_is_asked_last(monkeypatch):
    monkeypatch.setattr(several_addresses, "ASKED_LAST_S", NEVER_S)
    with refusing(Reason.DEADLINE) as first, named("b") as b, client_of(first, b) as client:
        assert [client.send(1).reason, client.call(1)] == ["deadline", "b"]


def test_an_idle_client_tries_an_address_that_was_gone_before_it_gives_up():
    port, now = free_port(), monotonic()
    with refusing(Reason.QUEUE_FULL) as full:
        addresses = [f"tcp://127.0.0.1:{port}", full.address]
        with closing(several_addresses.connect(Target(addresses), now)) as link:

            def status_after(idle_s):
                call = link.submit(PackedRequest(b"\x01", NEVER_S), None, monotonic() + idle_s)
                wait_until(lambda: link.advance(monotonic() + idle_s) or call in link.ended)
                return call.reply().status

            assert status_after(0) == 503
            with named("back", port):
                assert status_after(2 * several_addresses.IDLE_S) == 200


@pytest.mark.slow
@pytest.mark.parametrize("host", ["127.0.0.1", "second.test"])
def test_another_event_loop_takes_a_repeated_id_to_the_address_that_got_it(monkeypatch, host):
    def look_up_slowly(*_, **__):
        sleep(0.2)  # the first address is connected sooner
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", 0))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up_slowly)
    port = free_port()
    with named("b") as second:
        client = AsyncClient(
            [f"tcp://127.0.0.1:{port}", f"tcp://{host}:{second.port}"], timeout=NEVER_S
        )
        assert asyncio.run(client.call(1, once=True, id="old")) == "b"
        with named("a", port):
            assert asyncio.run(client.call(1, once=True, id="new")) == "a"
            assert asyncio.run(client.call(1, once=True, id="old")) == "b"
        asyncio.run(client.close())
