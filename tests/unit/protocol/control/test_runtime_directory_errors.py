"""A runtime directory that cannot be found or written is explained."""

import errno
import os
import sys
from pathlib import Path

import pytest

from balancer.cli.cluster_commands import not_running
from balancer.protocol.control import runtime_directory
from balancer.protocol.control.channel import listen
from balancer.protocol.control.queries import NotRunning, connect, running_names
from balancer.protocol.control.runtime_directory import RuntimeDirectory, path_of

NAME = f"runtime-dir-{os.getpid()}"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists its sockets")
def test_a_cluster_with_another_tmp_is_found_or_explained(folder, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(runtime_directory, "_TMP", "/missing")
        directory = RuntimeDirectory(NAME, folder)
    with listen(NAME, folder):
        assert NAME in running_names()
        directory.close()
        assert "PrivateTmp" in not_running(NAME)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists its sockets")
def test_another_users_cluster_is_named_in_any_directory(folder, monkeypatch):
    other_user = os.getuid() + 54321
    with monkeypatch.context() as patch:
        patch.setattr(os, "getuid", lambda: other_user)
        path_of(NAME, folder).mkdir(parents=True)
        with listen(NAME, folder):
            with pytest.raises(NotRunning):  # the directory only has that user's number
                connect(NAME)
            patch.undo()
            assert f"sudo -u '#{other_user}'" in not_running(NAME)


@pytest.mark.parametrize(
    ("owner", "step", "code"),
    [(Path, "chmod", errno.EROFS), (RuntimeDirectory, "_write", errno.ENOSPC)],
)
def test_a_read_only_or_full_disk_is_named_with_its_fix(folder, monkeypatch, owner, step, code):
    def refuse(*_):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(owner, step, refuse)
    with pytest.raises(PermissionError, match=f"{os.strerror(code)}.*--runtime-dir"):
        RuntimeDirectory(NAME, folder)
