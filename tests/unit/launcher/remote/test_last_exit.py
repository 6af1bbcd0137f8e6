"""The supervisor tells the exit code of its worker only for the link that had a request in it."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer.launcher.remote.connections import PeerHandshake
from balancer.launcher.remote.last_exit import LastExit
from balancer.protocol.wire.zmtp import exit_question
from balancer.protocol.wire.zmtp.curve_handshake import GREETING
from balancer.protocol.wire.zmtp.exit_question import encode_answer, name_of
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until


def test_only_the_latest_death_is_told(monkeypatch):
    monkeypatch.setattr(exit_question, "WAIT_S", 0.0)
    last = LastExit()
    last.record(b"first", 7, "")
    last.record(b"second", -11, "in parse (jobs.py:4)")
    assert last.answer(name_of(b"first")) == b""
    assert last.answer(name_of(b"second")) == encode_answer(-11)
    assert last.place == f"{name_of(b'second').hex()} in parse (jobs.py:4)"


def test_a_question_that_comes_before_the_end_waits_for_it(monkeypatch):
    monkeypatch.setattr(exit_question, "WAIT_S", NEVER_S)
    last = LastExit()
    with ThreadPoolExecutor() as threads:
        answer = threads.submit(last.answer, name_of(b"token"))
        wait_until(lambda: last._changed._waiters or answer.done())
        last.record(b"token", 7, "")
        assert answer.result(PATIENCE_S) == encode_answer(7)


def test_the_peer_gets_the_exit_code_but_not_the_line_of_code():
    last = LastExit()
    last.record(b"token", -11, "in parse (jobs.py:4)")
    balancer, peer = socket.socketpair()
    with balancer, balancer.makefile("rb") as stream:
        balancer.sendall(next(exit_question.ask(name_of(b"token"))).to_send)
        with peer, pytest.raises(ConnectionAbortedError):
            PeerHandshake(peer, lambda *_: pytest.fail("a kill"), GREETING, last.answer).complete(
                []
            )
        assert stream.read() == GREETING + encode_answer(-11)
