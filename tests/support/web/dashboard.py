"""A real dashboard process for a test, started as the launcher does."""

import contextlib
import json
import os
import socket
import subprocess
import sys

from balancer.web.address import Address, listen, parse_address, send_listener
from tests.support.http import HttpClient
from tests.support.processes import PROJECT, python_path
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

POLL_INTERVAL = "balancer.web.dashboard.cluster_watcher.POLL_INTERVAL_S"
REPLY_TIMEOUT = "balancer.web.dashboard.cluster_watcher.REPLY_TIMEOUT_S"
REQUEST_TIMEOUT = "balancer.web.connection_limits.LimitedProtocol.request_timeout_s"
READER_TIMEOUT = "balancer.web.connection_limits.LimitedProtocol.stalled_reader_timeout_s"
CONSTANTS = {
    POLL_INTERVAL: 0.25,
    REPLY_TIMEOUT: NEVER_S,
    REQUEST_TIMEOUT: NEVER_S,
    READER_TIMEOUT: NEVER_S,
    "balancer.web.dashboard.cluster_watcher.ACTION_TIMEOUT_S": NEVER_S,
    "balancer.web.dashboard.recent_history.FRESH_S": NEVER_S,
}
"""The dashboard of a test polls often, and no timeout ends unless the test shortens it."""


class Dashboard(HttpClient):
    """A context manager. The test is the launcher; ``more`` goes into its configuration.

    ``constants`` replace some of ``CONSTANTS``. With None, all keep the values of the product.
    """

    def __init__(self, cluster, token=None, address="127.0.0.1:0", constants=CONSTANTS, **more):
        self._listener = listen(parse_address(address), "--dashboard")
        host, port = self._listener.getsockname()[:2]
        super().__init__(port, Address(host, port).origin)
        self.url = f"http://{self.host}/"
        self._configuration = {"op": "configure", "name": cluster, "token": token, "hosts": []}
        self._configuration |= more
        self._module = ["balancer.web.dashboard"]
        if constants is not None:
            self._module = [
                "tests.support.web.dashboard_with_constants",
                json.dumps(CONSTANTS | constants),
            ]

    def __enter__(self):
        self.start()
        self.connection.sendall(b'{"op": "pulse"}\n')
        assert self.next_message() == {"op": "pulse"}
        return self

    def __exit__(self, *_):
        self.close()

    def start(self, *path):
        """``path`` holds modules that are found before those that are installed."""
        self.connection, theirs = socket.socketpair()
        fd = theirs.fileno()
        self.process = subprocess.Popen(
            [
                *(sys.executable, "-P", "-m", *self._module),
                *("--launcher-fd", str(fd), "--launcher-pid", str(os.getpid())),
            ],
            env={**os.environ, "PYTHONPATH": python_path(PROJECT, *path)},
            pass_fds=(fd,),
            start_new_session=True,
        )
        theirs.close()
        self.connection.settimeout(PATIENCE_S)
        send_listener(self.connection, self._listener)
        self._listener.close()
        self.connection.sendall(json.dumps(self._configuration).encode() + b"\n")

    def next_message(self):
        """What it tells its launcher next."""
        with self.connection.makefile("rb", buffering=0) as lines:
            return json.loads(lines.readline())

    def close(self):
        self.connection.close()
        self.process.kill()
        self.process.wait()

    def wait_for_status(self):
        wait_until(lambda: self.get("/status.json").status == 200, what="a status")

    def act(self, action, body, token, **headers):
        """As the page does; a header that is given replaces its own."""
        page = {
            "Origin": self.url.rstrip("/"),
            "Sec-Fetch-Site": "same-origin",
            "Content-Type": "application/json",
            "Authorization": f"Bearer {token}",
        }
        given = {name.replace("_", "-").title(): value for name, value in headers.items()}
        text = body if isinstance(body, str) else json.dumps(body)
        merged = {name: value for name, value in {**page, **given}.items() if value}
        return self.request("POST", f"/admin/{action}", merged, text.encode())


class Reader:
    """Somebody who follows ``/stream``, as a context manager."""

    def __init__(self, dashboard):
        self._connection = dashboard.connect()
        self._connection.sendall(f"GET /stream HTTP/1.1\r\nHost: {dashboard.host}\r\n\r\n".encode())
        self._lines = self._connection.makefile("rb")
        self.status = int(self._lines.readline().split()[1])
        self._name = ""

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with contextlib.suppress(OSError):
            self._connection.shutdown(socket.SHUT_RDWR)
        self._lines.close()
        self._connection.close()

    def next(self):
        """The next message: its name and its data."""
        for line in self._lines:
            if line.startswith(b"event: "):
                self._name = line[7:].strip().decode()
            elif line.startswith(b"data: "):
                return self._name, json.loads(line[6:])
        raise EOFError

    def wait_for(self, name, **fields):
        """The data of the next message with this name and these fields."""

        def read_one():
            found, data = self.next()
            return found == name and fields.items() <= data.items() and data

        return wait_until(read_one, what=f"{name} with {fields}", step=lambda: None)
