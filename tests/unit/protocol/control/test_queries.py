"""A command asks a cluster that answers, stays silent or is gone."""

import json
import os
import socket
import threading
from collections.abc import Iterator
from itertools import count
from typing import Any

import pytest

from balancer.protocol.control.channel import listen
from balancer.protocol.control.queries import NotRunning, ask, wait_until_gone
from balancer.protocol.control.runtime_directory import RuntimeDirectory, control_path
from tests.support.waiting import PATIENCE_S

_numbers = count(1)


@pytest.fixture
def directory() -> Iterator[RuntimeDirectory]:
    directory = RuntimeDirectory(f"test-control-{os.getpid()}-{next(_numbers)}")
    yield directory
    directory.close()


def answering(listener: socket.socket, reply: bytes) -> threading.Thread:
    """A cluster that reads one question and says this."""

    def run() -> None:
        listener.setblocking(True)
        question = b""
        # A command of another test may look for running clusters. It connects, and asks nothing.
        while not question:
            with listener.accept()[0] as connection:
                if question := connection.recv(1000):
                    assert json.loads(question)["op"] == "status"
                    connection.sendall(reply)

    thread = threading.Thread(target=run)
    thread.start()
    return thread


def test_ask_returns_the_reply_of_the_cluster(directory: RuntimeDirectory) -> None:
    with listen(directory.path.name) as listener:
        thread = answering(listener, b'{"op": "status", "workers": []}\n')
        assert ask(directory.path.name, "status", PATIENCE_S) == {"op": "status", "workers": []}
        thread.join()


@pytest.mark.parametrize("reply", [b"", b"nonsense\n", b'{"op": "sta'])
def test_a_missing_or_invalid_reply_raises_not_running(
    directory: RuntimeDirectory, reply: bytes
) -> None:
    with listen(directory.path.name) as listener:
        thread = answering(listener, reply)
        with pytest.raises(NotRunning):
            ask(directory.path.name, "status", PATIENCE_S)
        thread.join()


def test_a_cluster_that_is_silent_is_not_waited_for_for_ever(directory: RuntimeDirectory) -> None:
    with listen(directory.path.name), pytest.raises(NotRunning) as silent:
        ask(directory.path.name, "status", timeout_s=0.1)
    assert isinstance(silent.value.__cause__, TimeoutError)


def test_without_a_cluster_ask_raises_and_wait_until_gone_returns_true() -> None:
    with pytest.raises(NotRunning):
        ask("nobody-is-called-so", "status")
    assert wait_until_gone("nobody-is-called-so", timeout_s=5.0)


def test_the_end_of_a_cluster_can_be_waited_for(directory: RuntimeDirectory) -> None:
    name = directory.path.name
    gone: list[Any] = []
    with listen(name) as listener:
        assert not wait_until_gone(name, timeout_s=0.1)
        thread = threading.Thread(target=lambda: gone.append(wait_until_gone(name, PATIENCE_S)))
        thread.start()
        listener.setblocking(True)
        first, _ = listener.accept()
        second, _ = listener.accept()
        assert gone == []
        first.close()
        second.close()
    # A command that lists this user's clusters may have connected in between. The thread's
    # connection is then still in the backlog, and ends only with the listener.
    thread.join()
    assert gone == [True]


def test_the_socket_is_for_its_owner_alone(directory: RuntimeDirectory) -> None:
    with listen(directory.path.name):
        assert control_path(directory.path.name).parent.stat().st_mode & 0o077 == 0
