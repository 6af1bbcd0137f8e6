"""Send a file to an HTTP client with the system call ``sendfile``.

The calls are made in a thread, because a slow disk would otherwise block the event loop.
"""

import asyncio
import os
import select
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from io import FileIO

from balancer.protocol.net.send_errors import is_peer_gone

CHECK_INTERVAL_MS = 100
_CALL_BYTES_MAX = 4 << 20
"""The most bytes that one call of ``sendfile`` sends. Progress is recorded, and a request to stop
is noticed, only between two calls."""
_READ_BYTES_MAX = 256 << 10
"""The most bytes that are read into memory at once if ``sendfile`` cannot be used."""
_threads = ThreadPoolExecutor(4096)
"""The threads that send files, one for each running download. Each download also occupies a thread
in a worker, so the workers limit how many run at once."""


class FileSender:
    """Sends a range of a file, except for its last byte, which the event loop must write.

    A client may close as soon as it has the last byte. If the thread sent that byte, the event loop
    could see the connection close before it gets the thread's result, and would wrongly treat the
    download as abandoned.
    """

    def __init__(self, file: int, start: int, size_bytes: int) -> None:
        self.unsent_bytes = size_bytes - 1
        self.last_byte = b""
        """The last byte of the range, for the caller to write. Empty until all others are sent."""
        self._file = file
        self._end = start + self.unsent_bytes
        self._is_stopped = False
        self._uses_sendfile = True
        self._unwritten = memoryview(b"")

    async def send(self, connection: int) -> None:
        """Send the bytes to the socket with the descriptor ``connection``. Return when they are
        sent or the client has left. Raise OSError if the file cannot be read."""
        # The thread gets its own descriptors. If this coroutine is cancelled, the originals may be
        # closed while the thread is still running.
        copies = [FileIO(os.dup(one)) for one in (connection, self._file)]
        sending = asyncio.wrap_future(_threads.submit(self._send, *copies))
        # If this coroutine is cancelled, nobody awaits the thread's result. Retrieve any exception
        # here, or asyncio would log that it was never retrieved.
        sending.add_done_callback(lambda done: done.cancelled() or done.exception())
        try:
            await asyncio.shield(sending)
        finally:
            self._is_stopped = True

    def _send(self, connection: FileIO, file: FileIO) -> None:
        poll = select.poll()
        poll.register(connection, select.POLLOUT)
        with connection, file, suppress(TimeoutError):
            while self.unsent_bytes:
                if self._is_stopped:
                    return
                try:
                    self.unsent_bytes -= self._send_some(connection.fileno(), file.fileno())
                except BlockingIOError:
                    poll.poll(CHECK_INTERVAL_MS)
                except OSError as error:
                    if is_peer_gone(error):
                        return
                    raise
            self.last_byte = _read(file.fileno(), self._end, 1)

    def _send_some(self, connection: int, file: int) -> int:
        """Send the next bytes, and return their number.

        Some file systems and sandboxes refuse ``sendfile``, with various errors. So after any
        failure of ``sendfile``, the rest is sent with plain reads and writes. If the real cause was
        a bad file or connection, those calls fail too and raise the error.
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
        raise OSError("the file has become shorter while it was being sent")
    return data
