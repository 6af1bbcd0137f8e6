"""The client against a balancer that answers, keeps silent, dies and comes back as it is told."""

import math
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from time import monotonic, sleep
from typing import Any

import pytest

from balancer.client import Client
from balancer.client.call import LOSSES_MAX
from balancer.errors import (
    ClusterError,
    DeadlineExceeded,
    Duplicate,
    HandlerError,
    Overloaded,
    Poisoned,
    Unavailable,
)
from balancer.protocol.vocabulary import AttemptFailure, FailedAttempt, Reason
from balancer.protocol.wire.reply import Try
from tests.support.fakes.fake_balancer import (
    FakeBalancer,
    Later,
    answered,
    balancing,
    failed,
    held,
    refused,
    silence,
)
from tests.support.ports import free_address, free_port
from tests.support.processes import descriptors
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

# --- answers ------------------------------------------------------------------------------------


def test_a_call_returns_the_body_and_send_the_whole_reply() -> None:
    tried = [FailedAttempt("server2-1", AttemptFailure.EMPTY, 0.0004)]
    with (
        balancing(lambda asked: answered([asked.payload], tried)) as up,
        Client(up.address) as client,
    ):
        assert client.call({"a": None}) == [{"a": None}]
        reply = client.send(b"x")
    assert (reply.status, reply.body, reply.worker) == (200, [b"x"], "server1-1")
    assert (reply.attempts, reply.tried) == (2, (Try("server2-1", "empty", 0.4),))


@pytest.mark.parametrize(
    ("frame", "kind", "status"),
    [
        (failed("ValueError: no"), HandlerError, 500),
        (refused(Reason.POISONED), Poisoned, 500),
        (refused(Reason.QUEUE_FULL), Overloaded, 503),
        (refused(Reason.EXHAUSTED), Unavailable, 503),
        (refused(Reason.DEADLINE), DeadlineExceeded, 504),
        (b"\xc1", ClusterError, 502),
        (b"\x80", ClusterError, 502),
    ],
)
def test_a_call_raises_what_the_reply_says_and_send_returns_it(
    frame: bytes, kind: type[ClusterError], status: int
) -> None:
    with balancing(lambda asked: frame) as up, Client(up.address) as client:
        with pytest.raises(ClusterError) as caught:
            client.call(1)
        assert client.send(1).status == status
    assert type(caught.value) is kind
    assert caught.value.status == status


def test_the_header_says_what_the_caller_wants() -> None:
    with balancing() as up, Client(up.address, timeout=NEVER_S) as client:
        client.call(1)
        client.call(2, timeout=200, once=True, route="gpu", key="session")
        client.call(3, id="mine")
        client.call(4, try_timeout=0.25, priority=0)
        list(client.map([5], try_timeout=2, priority=2))
    first, second, third, hurried, patient = up.asked
    assert (first.header.id, third.header.id) == (None, "mine")
    assert NEVER_S - PATIENCE_S < first.header.timeout_s <= NEVER_S
    assert (first.header.once, first.header.route, first.header.key) == (False, None, None)
    assert 200 - PATIENCE_S < second.header.timeout_s <= 200
    assert (second.header.once, second.header.route, second.header.key) == (True, "gpu", "session")
    assert (first.header.try_timeout_s, first.header.priority) == (None, 1)
    assert (hurried.header.try_timeout_s, hurried.header.priority) == (0.25, 0)
    assert (patient.header.try_timeout_s, patient.header.priority) == (2.0, 2)


@pytest.mark.parametrize("payload", [object(), range(2), 2**64, "\ud800"])
def test_a_payload_that_msgpack_cannot_carry_is_refused_and_not_sent(payload: Any) -> None:
    with balancing() as up, Client(up.address) as client:
        with pytest.raises((TypeError, ValueError, OverflowError)):
            client.call(payload)
        client.call("after")
        assert [asked.payload for asked in up.asked] == ["after"]


class Array:
    """As the sparse ones of SciPy."""

    def toarray(self) -> list[int]:
        return [1]

    def __repr__(self) -> str:
        return "Array"


CYCLE: list[Any] = []
CYCLE.append(CYCLE)


@pytest.mark.parametrize(
    ("payload", "kind", "text"),
    [
        ({"rows": [1, Array()]}, TypeError, r"at rows\[1\]: .* Array; send toarray\(\)"),
        ([{"a b": range(2)}], TypeError, r"at \[0\]\['a b'\]: .* range; send list\(\)"),
        ({"a": (0, 2**64)}, OverflowError, r"at a\[1\]: an int of more than 64 bits; send it as"),
        ({"a": "\ud800"}, ValueError, "at a: a str with a surrogate.*; send bytes"),
        ({"a": {(1, ...): 1}}, TypeError, r"at a: the key \(1, Ellipsis\): an object"),
        (object(), TypeError, "an object of type object; .*register_type"),
        (CYCLE, ValueError, "the value is nested too deeply, or contains itself"),
    ],
)
def test_the_error_names_the_place_of_what_msgpack_cannot_carry(
    payload: Any, kind: type[Exception], text: str
) -> None:
    with (
        Client(free_address()) as client,
        pytest.raises(kind, match=f"^payload cannot .* msgpack: {text}"),
    ):
        client.call(payload)


@pytest.mark.parametrize("timeout", [0, -1, -math.inf, math.nan, "5s", True, [1]])
def test_an_invalid_timeout_is_refused(timeout: Any) -> None:
    complaint = r"timeout must be a (positive )?number of seconds, not "
    with Client(free_address()) as client:
        with pytest.raises((TypeError, ValueError), match=f"^{complaint}"):
            client.call(1, timeout=timeout)
        with pytest.raises((TypeError, ValueError), match=f"^try_{complaint}"):
            client.call(1, try_timeout=timeout)
    with pytest.raises((TypeError, ValueError), match=f"^{complaint}"):
        Client(free_address(), timeout=timeout)


@pytest.mark.parametrize("priority", [-1, 3, "high", 0.5, 1.0, True])
def test_an_invalid_priority_is_refused(priority: Any) -> None:
    with Client(free_address()) as client, pytest.raises(ValueError, match="priority must be 0"):
        client.call(1, priority=priority)


# --- time ---------------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_call_ends_with_its_timeout_and_its_late_answer_reaches_nobody(pool) -> None:
    with balancing(held) as up, Client(up.address, timeout=NEVER_S) as client:
        client.call("quick")  # without a connection, the call would end as "unreachable"
        started = monotonic()
        error = pool.submit(client.call, 1, timeout=0.1).exception(PATIENCE_S)
        assert monotonic() - started >= 0.1
        assert (type(error), error.reason, error.may_have_run) == (
            DeadlineExceeded,
            "deadline",
            True,
        )
        up.wait_for(2)
        up.release()
        assert client.call("quick") == "quick"


@pytest.mark.slow
def test_the_balancers_own_504_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("balancer.client.call.GRACE_S", PATIENCE_S)
    answers = iter([answered("connected"), Later(0.1, refused(Reason.DEADLINE))])
    with balancing(lambda asked: next(answers)) as up, Client(up.address) as client:
        client.call(0)
        with pytest.raises(DeadlineExceeded, match="The request's deadline has passed") as caught:
            client.call(1, timeout=0.05)
        assert not caught.value.may_have_run


@pytest.mark.slow
def test_a_call_raises_unavailable_with_the_address_at_its_timeout_if_nothing_listens() -> None:
    port = free_port()
    with Client(f"tcp://127.0.0.1:{port}") as client:
        started = monotonic()
        with pytest.raises(
            Unavailable, match=f"No balancer answers at tcp://127.0.0.1:{port}"
        ) as no:
            client.call(1, timeout=0.1)
        assert monotonic() - started >= 0.1
    assert no.value.reason == "unreachable"
    assert not no.value.may_have_run


@pytest.mark.slow
def test_a_socket_that_this_user_must_not_open_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "socket").touch()
    monkeypatch.setattr(os, "access", lambda path, mode: False)  # root may open everything
    with (
        Client(f"ipc://{tmp_path}/socket") as client,
        pytest.raises(Unavailable, match="permission denied: see the cluster's option ipc_access"),
    ):
        client.call(1, timeout=0.1)


@pytest.mark.slow
def test_the_time_that_a_request_waited_for_its_balancer_is_taken_off() -> None:
    port = free_port()
    with Client(f"tcp://127.0.0.1:{port}") as client:
        answer = client.submit(1, timeout=PATIENCE_S, once=True)
        sleep(0.1)
        with balancing(port=port) as up:
            assert answer.result() == 1
            assert up.asked[0].header.timeout_s <= PATIENCE_S - 0.1


# --- balancers that die -------------------------------------------------------------------------


@pytest.mark.slow
def test_open_calls_are_sent_again_after_a_balancer_restart(pool: ThreadPoolExecutor) -> None:
    with balancing(silence) as first, Client(first.address) as client:
        calls = [pool.submit(client.call, number) for number in range(8)]
        first.wait_for(8)
        first.stop()
        with balancing(port=first.port) as second:
            assert [call.result(PATIENCE_S) for call in calls] == list(range(8))
            assert len(second.asked) == 8


@pytest.mark.slow
def test_once_is_not_sent_again_when_its_balancer_dies(pool: ThreadPoolExecutor) -> None:
    with balancing(silence) as first, Client(first.address) as client:
        call = pool.submit(client.send, "pay", once=True)
        first.wait_for(1)
        first.stop()
        with balancing(port=first.port) as second:
            reply = call.result(PATIENCE_S)
            client.call("after")
            assert [asked.payload for asked in second.asked] == ["after"]
    assert (reply.status, reply.reason, reply.may_have_run) == (503, "connection_lost", True)


@pytest.mark.slow
def test_a_once_call_is_sent_again_with_its_id_to_the_same_run_of_the_cluster(
    pool: ThreadPoolExecutor,
) -> None:
    with balancing(silence, cluster_run_id="one") as first, Client(first.address) as client:
        calls = [pool.submit(client.call, number, once=True) for number in range(3)]
        first.wait_for(3)
        first.stop()
        with balancing(port=first.port, cluster_run_id="one") as second:
            assert [call.result(PATIENCE_S) for call in calls] == [0, 1, 2]
    names = [{asked.payload: asked.header.id for asked in up.asked} for up in (first, second)]
    assert names[0] == names[1]
    assert len(set(names[0].values())) == 3
    assert {type(name) for name in names[0].values()} == {bytes}


@pytest.mark.slow
def test_a_resent_once_call_that_gets_a_409_ends_as_connection_lost(
    pool: ThreadPoolExecutor,
) -> None:
    with balancing(silence, cluster_run_id="one") as first, Client(first.address) as client:
        call = pool.submit(client.send, "pay", once=True)
        first.wait_for(1)
        first.stop()
        duplicate = refused(Reason.DUPLICATE, may_have_run=True)
        with balancing(lambda asked: duplicate, port=first.port, cluster_run_id="one"):
            reply = call.result(PATIENCE_S)
            with pytest.raises(Duplicate):
                client.call("by hand", once=True, id="twice")
    assert (reply.status, reply.reason, reply.may_have_run) == (503, "connection_lost", True)


def test_a_once_call_is_not_sent_again_if_the_balancer_gave_no_run_id(
    pool: ThreadPoolExecutor,
) -> None:
    with balancing(silence, cluster_run_id="") as first, Client(first.address) as client:
        call = pool.submit(client.send, "pay", once=True)
        first.wait_for(1)
        first.stop()
        # It ends without another balancer: none could tell that it is the same cluster.
        reply = call.result(PATIENCE_S)
    assert (reply.status, reply.reason, reply.may_have_run) == (503, "connection_lost", True)


@pytest.mark.slow
def test_a_once_call_ends_as_connection_lost_after_the_usual_number_of_losses(
    pool: ThreadPoolExecutor,
) -> None:
    port = free_port()
    with Client(f"tcp://127.0.0.1:{port}") as client:
        call = pool.submit(client.send, "pay", once=True)
        for _ in range(LOSSES_MAX):
            with balancing(silence, port=port, cluster_run_id="one") as up:
                up.wait_for(1)
        assert call.result(PATIENCE_S).reason == "connection_lost"


@pytest.mark.slow
def test_a_once_call_that_was_never_sent_goes_to_any_new_balancer(pool: ThreadPoolExecutor) -> None:
    with balancing(hello=False) as first, Client(first.address) as client:
        once = pool.submit(client.call, "once", once=True)
        assert client.call("others do not wait", timeout=PATIENCE_S) == "others do not wait"
        first.stop()
        with balancing(port=first.port) as second:
            assert once.result(PATIENCE_S) == "once"
    assert [asked.payload for asked in first.asked] == ["others do not wait"]
    assert [asked.payload for asked in second.asked] == ["once"]


@pytest.mark.parametrize("id", [7, "x" * 256, b"x" * 256, "\ud800"])
def test_an_invalid_id_is_refused(id: Any) -> None:
    with Client(free_address()) as client, pytest.raises((TypeError, ValueError)):
        client.call(1, id=id)


@pytest.mark.slow
def test_a_call_lost_with_a_balancer_may_have_run_even_if_the_next_one_refuses_it(pool) -> None:
    with balancing(silence) as first, Client(first.address) as client:
        call = pool.submit(client.send, 1)
        first.wait_for(1)
        first.stop()
        with balancing(lambda asked: refused(Reason.DEADLINE), port=first.port):
            assert call.result(PATIENCE_S).may_have_run
            assert not client.send(2).may_have_run


@pytest.mark.slow
def test_a_balancer_may_restart_while_the_client_is_idle() -> None:
    with balancing() as first, Client(first.address) as client:
        client.call(1)
        first.stop()
        with balancing(port=first.port):
            assert client.call(2) == 2


def test_an_answer_that_came_before_the_death_counts(pool: ThreadPoolExecutor) -> None:
    with balancing(held) as first, Client(first.address, timeout=NEVER_S) as client:
        answers = client.map(range(2), window=2, once=True)
        # The answers are held, because a map yields an early one before it sends the next item.
        answer = pool.submit(next, answers)
        first.wait_for(2)
        first.release(0)
        assert answer.result(PATIENCE_S) == 0
        first.release(1)
        first.stop(flush=True)
        assert next(answers) == 1


@pytest.mark.slow
def test_a_request_that_the_balancer_cannot_take_ends_and_spares_the_others(
    pool: ThreadPoolExecutor,
) -> None:
    with balancing(held) as up, Client(up.address) as client:
        neighbour = pool.submit(client.call, "neighbour")
        up.wait_for(1)
        with pytest.raises(Unavailable) as caught:
            client.call(bytes(33 * 1024 * 1024))
        assert caught.value.reason == "connection_lost"
        wait_until(neighbour.done, step=up.release)
        assert neighbour.result() == "neighbour"


@pytest.mark.slow
def test_a_balancer_that_hangs_up_again_and_again_is_asked_three_times() -> None:
    up = FakeBalancer(silence)
    with Client(up.address) as client, ThreadPoolExecutor(1) as pool:
        call = pool.submit(client.send, 1)
        for _ in range(3):
            up.wait_for(1)
            up.stop()
            up = FakeBalancer(silence, up.port)
        reply = call.result(PATIENCE_S)
        up.stop()
    assert (reply.status, reply.reason, len(up.asked)) == (503, "connection_lost", 0)


# --- closing ------------------------------------------------------------------------------------


def test_closing_ends_the_calls_of_other_threads(pool: ThreadPoolExecutor) -> None:
    with balancing(silence) as up:
        client = Client(up.address)
        calls = [pool.submit(client.send, number) for number in range(3)]
        up.wait_for(3)
        client.close()
        client.close()
        assert {call.result(PATIENCE_S).reason for call in calls} == {"connection_lost"}
        with pytest.raises(RuntimeError, match="closed"):
            client.call(1)


@pytest.mark.slow
def test_a_closed_client_leaves_nothing_open() -> None:
    with balancing() as up:
        with Client(up.address) as client:
            client.call(1)
        before = descriptors()
        for _ in range(5):
            with Client([up.address, free_address()]) as client:
                client.call(1)
        wait_until(lambda: descriptors() <= before)
