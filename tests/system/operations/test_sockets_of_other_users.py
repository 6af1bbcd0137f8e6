"""A command does not talk to a control socket of another user."""

import os
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from balancer.protocol.control import discovery, queries, runtime_directory
from balancer.protocol.control.channel import listen
from balancer.protocol.control.queries import (
    NotRunning,
    ask,
    connect,
    running_names,
    wait_until_gone,
)
from balancer.protocol.control.runtime_directory import RuntimeDirectory, control_path
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

NAME = "blue"
OTHER_UID = 54321


@pytest.fixture(autouse=True)
def private_default_place(folder, monkeypatch):
    """Keep the search for clusters within the test's folder."""
    monkeypatch.setattr(runtime_directory, "_TMP", folder)
    monkeypatch.setattr(discovery, "listed_clusters", list)
    monkeypatch.setattr(discovery, "_runtime_dir", None)
    monkeypatch.delenv("XDG_RUNTIME_DIR", raising=False)
    monkeypatch.delenv("TMPDIR", raising=False)


@pytest.fixture
def listen_at():
    """Return a function that listens at a path, as the user with the given id."""

    def listen_at(path, uid=0):
        path.parent.mkdir(parents=True, exist_ok=True)
        listener = listeners.enter_context(socket.socket(socket.AF_UNIX))
        listener.bind(str(path))
        listener.setblocking(False)
        os.seteuid(uid)
        try:
            listener.listen()
        finally:
            os.seteuid(0)
        return listener

    with ExitStack() as listeners:
        yield listen_at


def assert_nothing_connects_to(listener):
    with pytest.raises(NotRunning):
        connect(NAME).close()
    assert running_names() == []
    assert wait_until_gone(NAME, PATIENCE_S)
    with pytest.raises(BlockingIOError):
        listener.accept()


@pytest.mark.parametrize("foreign", ["socket", "directory"])
def test_nothing_connects_if_the_socket_or_its_directory_is_another_users(listen_at, foreign):
    path = control_path(NAME)
    listener = listen_at(path)
    os.chown(path if foreign == "socket" else path.parents[1], OTHER_UID, -1)
    assert_nothing_connects_to(listener)


@pytest.mark.parametrize("foreign", ["link", "target"])
def test_nothing_connects_if_a_link_or_its_target_is_another_users(listen_at, folder, foreign):
    link, target = control_path(NAME), Path(folder, "target")
    listener = listen_at(target)
    link.parent.mkdir(parents=True)
    link.symlink_to(target)
    os.lchown(link if foreign == "link" else target, OTHER_UID, -1)
    assert_nothing_connects_to(listener)


def test_a_socket_that_is_replaced_after_the_check_is_sent_nothing(listen_at, folder, monkeypatch):
    listen_at(control_path(NAME))
    foreign = listen_at(Path(folder, "foreign"), OTHER_UID)

    def replaced_paths(name):
        yield Path(folder, "foreign").replace(next(discovery.control_paths(name)))

    monkeypatch.setattr(queries, "control_paths", replaced_paths)
    with pytest.raises(NotRunning):
        ask(NAME, "stop", timeout_s=1.0)
    with foreign.accept()[0] as connection:
        assert connection.recv(100) == b""


def test_a_runtime_dir_helps_if_another_user_has_the_default_place(listen_at, folder):
    foreign = listen_at(control_path(NAME), OTHER_UID)
    os.chown(control_path(NAME).parents[1], OTHER_UID, -1)
    with pytest.raises(PermissionError, match="give --runtime-dir another directory"):
        RuntimeDirectory(NAME)
    directory = RuntimeDirectory(NAME, f"{folder}/own")
    discovery.look_first_in(f"{folder}/own")
    with listen(NAME, f"{folder}/own") as own, connect(NAME):
        own.accept()[0].close()
    directory.close()
    assert_nothing_connects_to(foreign)
