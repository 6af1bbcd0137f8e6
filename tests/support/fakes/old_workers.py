"""Servers on plain sockets: echo workers in old versions of ZMTP, and other protocols.

``python -m tests.faults.interop`` runs the real libraries.
"""

import socketserver
import sys
import threading
import time
from contextlib import contextmanager, suppress

from balancer.router.links.worker_heartbeat import HEARTBEAT_IVL_MS, HEARTBEAT_TIMEOUT_MS

SIGNATURE = b"\xff" + bytes(7) + b"\x01\x7f"
GREETING_3_0 = SIGNATURE + b"\x03\x00" + b"NULL".ljust(52, b"\0")
READY = b"\x04\x19\x05READY\x0bSocket-Type\x00\x00\x00\x03REP"
_OPENINGS = {1: (b"\x01\x7e", 10), 2: (SIGNATURE + b"\x01\x04\0\0", 14), 3: (GREETING_3_0, 64)}
"""By version: what a worker sends first, and how many bytes it then expects."""


class _Server(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def handle_error(self, *arguments):
        # A client may leave at any time. The traceback would be printed after the test has ended.
        if not isinstance(sys.exception(), OSError):
            super().handle_error(*arguments)


@contextmanager
def serving(handler):
    """Yield the address of a TCP server with this handler class."""
    with _Server(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"tcp://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def sending(data):
    """Return a handler that sends these bytes one by one, and then nothing."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            with suppress(OSError):
                for byte in data:
                    self.wfile.write(bytes([byte]))
                self.rfile.read()

    return Handler


def old_worker(version, job_s=0.0):
    """Return a handler that echoes small payloads after ``job_s`` and ignores heartbeats."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            opening, expected_bytes = _OPENINGS[version]
            with suppress(OSError):
                self.wfile.write(opening)
                self.rfile.read(expected_bytes)
                while len(head := self.rfile.read(2)) == 2:
                    self.answer(head)

        def answer(self, head):
            flags, size_bytes = (head[1], head[0] - 1) if version == 1 else head
            body = self.rfile.read(size_bytes)
            if body.startswith(b"\x05READY"):
                self.wfile.write(READY)
            elif not flags:
                time.sleep(job_s)
                self.wfile.write((b"\x01\x01" if version == 1 else b"\x01\x00") + head + body)

    return Handler


LONG_JOB_S = 1.5 * (HEARTBEAT_IVL_MS + HEARTBEAT_TIMEOUT_MS) / 1000
