"""A slow network between two ports on loopback."""

import socket
import threading
import time
from contextlib import suppress

CHUNK_BYTES = 32 * 1024


class SlowRelay:
    """Copies the connections to ``address`` to the target, unless ``is_frozen`` is set."""

    def __init__(self, target, bytes_per_s):
        self.copied_bytes, self.is_frozen = 0, False
        self._target, self._bytes_per_s = ("127.0.0.1", int(target.split(":")[2])), bytes_per_s
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * CHUNK_BYTES)
        self._sockets = [self._listener]
        self.address = f"tcp://127.0.0.1:{self._listener.getsockname()[1]}"

    def __enter__(self):
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_):
        for one in self._sockets:
            with one, suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        with suppress(OSError):
            while True:
                ends = self._listener.accept()[0], socket.socket()
                self._sockets += ends
                ends[1].connect(self._target)
                for pair in (ends, ends[::-1]):
                    threading.Thread(target=self._copy, args=pair, daemon=True).start()

    def _copy(self, source, target):
        with suppress(OSError):
            while data := source.recv(CHUNK_BYTES):
                if not self.is_frozen:
                    target.sendall(data)
                    self.copied_bytes += len(data)
                time.sleep(len(data) / self._bytes_per_s)
        with suppress(OSError):
            target.shutdown(socket.SHUT_WR)
