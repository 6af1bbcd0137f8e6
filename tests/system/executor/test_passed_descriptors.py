"""Pipe ends and sockets as arguments: each attempt gets them, and none outlives its call."""

import multiprocessing
import socket
from pathlib import Path

import pytest

from balancer import Executor, WorkerDied
from tests.support.handlers import calls
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.executor.descriptor_calls import (
    Tensor,
    close_and_wait,
    send,
    send_and_crash,
    use_and_crash_once,
)


def read_to_end(reader) -> list:
    values = []
    while True:
        assert reader.poll(PATIENCE_S), "a copy of the other end is still open"
        try:
            values.append(reader.recv())
        except EOFError:
            return values


# Python warns of a fork beside threads, and the Executor's thread forks each replacement.
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")
@pytest.mark.parametrize("method", ["spawn", "fork", "forkserver"])
def test_each_attempt_gets_the_arguments_as_the_first_one_did(tmp_path: Path, method) -> None:
    with Executor(1, multiprocessing.get_context(method), retries=2) as executor:
        executor.submit(int).result()
        reader, writer = multiprocessing.Pipe(duplex=False)
        value = ["first"]
        future = executor.submit(send_and_crash, writer, value, tmp_path / "gate")
        assert reader.recv() == ["first"]
        value[0] = "changed"
        writer.close()
        (tmp_path / "gate").touch()
        assert isinstance(future.exception(PATIENCE_S), WorkerDied)
        assert read_to_end(reader) == [["first"]] * 2


def test_a_retry_gets_sockets_and_shared_memory(tmp_path: Path) -> None:
    (tmp_path / "memory").write_bytes(b"ab")
    ours, theirs = socket.socketpair()
    with ours, Executor(1, retries=1) as executor:
        with theirs, (tmp_path / "memory").open() as file:
            arguments = theirs, Tensor(file.fileno()), tmp_path / "marker"
            assert executor.submit(use_and_crash_once, *arguments).result() == "survived"
        ours.settimeout(PATIENCE_S)
        assert [ours.recv(100), ours.recv(100)] == [b"abab", b""]


def test_without_retries_a_running_call_can_close_its_pipe(tmp_path: Path) -> None:
    reader, writer = multiprocessing.Pipe(duplex=False)
    with Executor(1) as executor:
        future = executor.submit(close_and_wait, writer, tmp_path / "gate")
        wait_until(future.running)
        writer.close()
        try:
            assert read_to_end(reader) == []
        finally:
            (tmp_path / "gate").touch()


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("retries", [0, 1])
@pytest.mark.parametrize(
    ("argument", "sent"),
    [(lambda: 0, [1]), (calls.get_lock(), []), (calls.Unloadable(), [])],
    ids=["pickled twice", "not pickled", "not unpickled"],
)
def test_no_copy_outlives_its_call(retries: int, argument, sent: list) -> None:
    reader, writer = multiprocessing.Pipe(duplex=False)
    with Executor(1, retries=retries) as executor:
        future = executor.submit(send, writer, 1, argument)
        assert (future.exception(PATIENCE_S) is None) == bool(sent)
        writer.close()
        assert read_to_end(reader) == sent


@pytest.mark.parametrize("retries", [0, 1])
def test_calls_that_were_sent_can_be_withdrawn_or_cancelled(tmp_path: Path, retries: int) -> None:
    reader, writer = multiprocessing.Pipe(duplex=False)
    with Executor(1, retries=retries) as executor:
        executor.submit(calls.wait_for, tmp_path / "gate")
        futures = [executor.submit(send, writer, number) for number in range(20)]
        try:
            first = executor._manager.open[futures[0]]
            wait_until(lambda: first.worker)
            assert futures[0].cancel()
        finally:
            (tmp_path / "gate").touch()
        assert [future.result(PATIENCE_S) for future in futures[1:]] == [None] * 19
        writer.close()
        assert read_to_end(reader) == [*range(1, 20)]
