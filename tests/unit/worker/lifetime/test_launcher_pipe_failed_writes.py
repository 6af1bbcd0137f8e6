"""A worker that was started by hand outlives the reader of its log."""

import io
import os
import socket
import tempfile
from contextlib import redirect_stderr

from balancer.worker.lifetime.launcher_pipe import LauncherPipe


def test_a_worker_gets_ready_although_its_log_cannot_be_written(monkeypatch):
    read_end, write_end = os.pipe()
    os.close(read_end)
    with (
        tempfile.TemporaryDirectory() as folder,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd,
        io.TextIOWrapper(io.FileIO(write_end, "w"), write_through=True) as log,
        redirect_stderr(log),
    ):
        systemd.bind(f"{folder}/notify")
        monkeypatch.setenv("NOTIFY_SOCKET", f"{folder}/notify")
        LauncherPipe(None).report("ready", "the worker is ready", endpoint="ipc://worker")
        assert b"READY=1" in systemd.recv(100, socket.MSG_DONTWAIT)
