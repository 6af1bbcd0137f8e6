"""Where the control socket is created, and which events a slow client of it gets."""

import os
import selectors
import shutil
import socket
from contextlib import closing, suppress
from unittest.mock import Mock

import pytest

from balancer.config.cluster import Config
from balancer.launcher.commands.control_server import ControlConnection, ControlServer
from balancer.launcher.context import LauncherContext
from balancer.protocol.control.runtime_directory import RuntimeDirectory
from balancer.system.process.child_process import NoProcess
from tests.support.waiting import wait_until

NAME = f"test-control-server-{os.getpid()}"


def test_a_removed_socket_is_not_created_in_the_directory_of_the_next_cluster():
    with closing(RuntimeDirectory(NAME)) as ours:
        context = LauncherContext(Mock(), Mock(), Config(name=NAME), ours, Mock(), Mock())
        with closing(ControlServer(context, *[Mock()] * 6)) as server:
            shutil.rmtree(ours.path)
            with closing(RuntimeDirectory(NAME)) as theirs:
                with pytest.raises(NoProcess, match="is running already"):
                    server.restore()
                assert os.listdir(theirs.path) == ["pid"]


def test_a_slow_client_loses_events_about_requests_but_not_a_death():
    ours, theirs = socket.socketpair()
    theirs.setblocking(False)
    received = bytearray()

    def has_read_all():
        for key, _ in selector.select(0):
            key.data()
        with suppress(BlockingIOError):
            while data := theirs.recv(1 << 20):
                received.extend(data)
        return b'"end"' in received

    with (
        theirs,
        selectors.DefaultSelector() as selector,
        closing(ControlConnection(ours, Mock(selector=selector), Mock(), Mock())) as connection,
    ):
        for _ in range(500):
            connection.send_event({"event": "refused", "text": "x" * 10_000})
        connection.send_event({"event": "died"})
        connection.answer({"op": "end"})
        wait_until(has_read_all)
    assert 0 < received.count(b'"refused"') < 500
    assert b'"died"' in received
