"""The balancer's channel to the launcher: commands, the pulse, the log and ``once`` ids."""

import json
import selectors
import socket

import pytest

from balancer.router.launcher_channel import LauncherChannel
from balancer.router.reports.log_messages import LogMessage
from tests.support.waiting import PATIENCE_S


class Launcher:
    """The launcher's end of a channel, and the commands that the balancer has received."""

    def __init__(self, selector):
        self.socket, theirs = socket.socketpair()
        self.socket.settimeout(PATIENCE_S)
        self.commands = []
        self.channel = LauncherChannel(theirs, selector, self.commands.append, lambda: None)
        self._selector = selector

    def send(self, message):
        self.socket.sendall(json.dumps(message).encode() + b"\n")
        for key, _ in self._selector.select(PATIENCE_S):
            key.data()

    def read_to_the_end(self):
        self.channel.finish(PATIENCE_S)
        with self.socket.makefile("rb") as lines:
            return list(map(json.loads, lines))


@pytest.fixture
def launcher():
    with selectors.DefaultSelector() as selector:
        launcher = Launcher(selector)
        with launcher.socket:
            yield launcher


def test_commands_are_passed_on_and_only_a_pulse_is_sent_back(launcher):
    commands = [{"op": "retire", "slot": "a-1"}, {"op": "pulse"}]
    for command in commands:
        launcher.send(command)
    assert launcher.read_to_the_end() == [{"op": "pulse"}]
    assert launcher.commands == commands


def test_a_message_that_is_not_for_the_log_is_sent_as_an_event(launcher):
    launcher.channel.log(
        [LogMessage("info", "a", {}), LogMessage("info", "b", {}, is_logged=False)]
    )
    sent = launcher.read_to_the_end()
    assert [(line["op"], line["text"]) for line in sent] == [("log", "a"), ("event", "b")]


def test_a_once_id_has_reached_the_launcher_when_it_counts_as_persisted(launcher):
    assert launcher.channel.persist_once_id(b"\x01\xff")
    assert json.loads(launcher.socket.recv(1000)) == {"op": "once", "name": "01ff"}
    assert launcher.read_to_the_end() == []
