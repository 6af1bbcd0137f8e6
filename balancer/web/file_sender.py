"""Let the kernel send a file to a client. A thread asks for that, because a disk may be slow."""

import asyncio
import os
import select
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from io import FileIO

CHECK_INTERVAL_MS = 100
_CALL_BYTES_MAX = 4 << 20
"""Progress is seen, and a stop is noticed, only between two calls."""
_READ_BYTES_MAX = 256 << 10
"""How much memory a download takes if the kernel does not send its file."""
_threads = ThreadPoolExecutor(4096)
"""Each download needs its own. It also holds a thread of a worker, which bounds their number."""


class FileSender:
    """Sends some bytes of a file, except for the last one, which the event loop must write.

    A client may close as soon as it has the last byte. If the thread sent that byte, the loop could
    see the close before the thread's result, and would take the download for abandoned.
    """

    def __init__(self, file: int, start: int, size_bytes: int) -> None:
        self.unsent_bytes = size_bytes - 1
        self.last_byte = b""
        """Empty until all other bytes are sent."""
        self._file = file
        self._end = start + self.unsent_bytes
        self._is_stopped = False
        self._uses_sendfile = True
        self._unwritten = memoryview(b"")

    async def send(self, connection: int) -> None:
        """Return when all is sent, or the client has left. Raise OSError for a bad file."""
        copies = [FileIO(os.dup(one)) for one in (connection, self._file)]  # they may outlive these
        try:
            await asyncio.shield(asyncio.wrap_future(_threads.submit(self._send, *copies)))
        finally:
            self._is_stopped = True

    def _send(self, connection: FileIO, file: FileIO) -> None:
        poll = select.poll()
        poll.register(connection, select.POLLOUT)
        with connection, file, suppress(ConnectionError, TimeoutError):
            while self.unsent_bytes:
                if self._is_stopped:
                    return
                try:
                    self.unsent_bytes -= self._send_some(connection.fileno(), file.fileno())
                except BlockingIOError:
                    poll.poll(CHECK_INTERVAL_MS)
            self.last_byte = _read(file.fileno(), self._end, 1)

    def _send_some(self, connection: int, file: int) -> int:
        """Send the next bytes, and return their number.

        Some file systems and sandboxes refuse ``sendfile``, with various errors. So after any
        failure the file is read and written. A bad file or connection then fails again.
        """
        start, size_bytes = self._end - self.unsent_bytes, min(self.unsent_bytes, _CALL_BYTES_MAX)
        if self._uses_sendfile:
            try:
                if sent_bytes := os.sendfile(connection, file, start, size_bytes):
                    return sent_bytes
            except BlockingIOError:
                raise
            except OSError:
                pass
            self._uses_sendfile = False
        if not self._unwritten:
            self._unwritten = memoryview(_read(file, start, min(size_bytes, _READ_BYTES_MAX)))
        sent_bytes = os.write(connection, self._unwritten)
        self._unwritten = self._unwritten[sent_bytes:]
        return sent_bytes


def _read(file: int, start: int, size_bytes: int) -> bytes:
    if not (data := os.pread(file, size_bytes, start)):
        raise OSError("it has become shorter")
    return data
