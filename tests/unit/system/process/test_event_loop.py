"""The launcher's loop: descriptors and signals."""

import os
import selectors
import signal
import socket

from balancer.system.process.event_loop import Loop
from tests.support.waiting import wait_until


def test_a_signal_callback_runs_on_the_loop_and_not_in_the_signal_handler(loop: Loop) -> None:
    heard: list[str] = []
    loop.on_signal(signal.SIGUSR2, lambda: heard.append("signal"))
    os.kill(os.getpid(), signal.SIGUSR2)
    assert heard == [], "not in the middle of anything"
    wait_until(lambda: heard, step=loop.turn)


def test_a_signal_wakes_a_loop_that_waits(loop: Loop) -> None:
    heard: list[str] = []
    loop.on_signal(signal.SIGUSR2, lambda: heard.append("signal"))
    loop.on_signal(signal.SIGALRM, lambda: heard.append("alarm"))
    signal.setitimer(signal.ITIMER_REAL, 0.02)
    wait_until(lambda: heard, step=loop.turn)
    assert heard == ["alarm"]


def test_many_signals_of_one_kind_are_heard_at_least_once(loop: Loop) -> None:
    heard: list[str] = []
    loop.on_signal(signal.SIGUSR2, lambda: heard.append("signal"))
    for _ in range(1000):
        os.kill(os.getpid(), signal.SIGUSR2)
    wait_until(lambda: heard, step=loop.turn)
    assert 1 <= len(heard) <= 1000


def test_a_descriptor_calls_its_callback(loop: Loop) -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        heard: list[bytes] = []
        loop.selector.register(ours, selectors.EVENT_READ, lambda: heard.append(ours.recv(10)))
        theirs.send(b"hello")
        wait_until(lambda: heard, step=loop.turn)
        assert heard == [b"hello"]
        loop.selector.unregister(ours)


def test_a_descriptor_closed_by_another_callback_is_not_called_back(loop: Loop) -> None:
    """Both are readable in the same turn, and the first to be called closes the other."""
    pairs = [socket.socketpair() for _ in range(2)]
    heard: list[int] = []

    def close_other(own: int) -> None:
        heard.append(own)
        other = pairs[1 - own][0]
        loop.selector.unregister(other)
        other.close()

    for own in range(2):
        loop.selector.register(
            pairs[own][0], selectors.EVENT_READ, lambda own=own: close_other(own)
        )
        pairs[own][1].send(b"x")
    loop.turn()
    assert len(heard) == 1
    for pair in pairs:
        for end in pair:
            end.close()


def test_a_descriptor_number_reused_in_the_same_turn_does_not_get_the_old_event(loop: Loop) -> None:
    """Closed and opened anew under the same number: the news was not for the new one."""
    pairs = [socket.socketpair() for _ in range(2)]
    heard: list[str] = []
    fresh: list[tuple[socket.socket, socket.socket]] = []

    def replace_other(own: int) -> None:
        heard.append("old")
        other = pairs[1 - own][0]
        number = other.fileno()
        loop.selector.unregister(other)
        other.close()
        fresh.append(socket.socketpair())
        assert number in (fresh[0][0].fileno(), fresh[0][1].fileno())
        same = fresh[0][0] if fresh[0][0].fileno() == number else fresh[0][1]
        loop.selector.register(same, selectors.EVENT_READ, lambda: heard.append("new"))

    for own in range(2):
        loop.selector.register(
            pairs[own][0], selectors.EVENT_READ, lambda own=own: replace_other(own)
        )
        pairs[own][1].send(b"x")
    loop.turn()
    assert heard == ["old"]
    for pair in [*pairs, *fresh]:
        for end in pair:
            end.close()
