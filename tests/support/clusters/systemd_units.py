"""Print a systemd unit, read its settings, and run its commands as systemd would."""

import os
import shlex
import socket
import subprocess
from contextlib import contextmanager, suppress

from tests.support.cluster import run_cluster_command
from tests.support.processes import python_path, running
from tests.support.waiting import PATIENCE_S


def unit_in(folder, *arguments, **variables):
    env = {**os.environ, "PWD": str(folder), **variables}
    command = run_cluster_command("systemd", *arguments)
    return subprocess.check_output(command, cwd=folder, env=env, text=True)


def settings_of(unit):
    return dict(line.split("=", 1) for line in unit.splitlines() if "=" in line and line[0] != "#")


@contextmanager
def supervised(settings, **options):
    """Run ExecStart in a bare environment. Yield the process and its notification socket."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("")
        manager.settimeout(PATIENCE_S)
        env = {"NOTIFY_SOCKET": "@" + manager.getsockname()[1:].decode()}
        env["PYTHONPATH"] = python_path()
        command = shlex.split(settings["ExecStart"])
        with running(command, cwd=settings["WorkingDirectory"], env=env, **options) as service:
            yield service, manager


def unread_messages(manager):
    manager.setblocking(False)
    messages = []
    with suppress(BlockingIOError):
        while True:
            messages.append(manager.recv(100))
    manager.settimeout(PATIENCE_S)
    return messages


@contextmanager
def started(settings):
    """Run ExecStart, and check its reports that it is ready, and later that it stops."""
    with supervised(settings) as (service, manager):
        assert manager.recv(100) == b"READY=1"
        yield service
        service.terminate()
        assert service.wait(PATIENCE_S) == 0
        assert unread_messages(manager) == [b"STOPPING=1"]


def reload(settings):
    command = shlex.split(settings["ExecReload"])
    return subprocess.run(command, env={}, capture_output=True, text=True)
