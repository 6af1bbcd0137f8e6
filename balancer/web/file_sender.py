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
_threads = ThreadPoolExecutor(4096)
"""Each download needs its own. It also holds a thread of a worker, which bounds their number."""


class FileSender:
    """Sends some bytes of a file."""

    def __init__(self, file: int, start: int, size_bytes: int) -> None:
        self.unsent_bytes = size_bytes
        self._file = file
        self._end = start + size_bytes
        self._is_stopped = False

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
            while self.unsent_bytes and not self._is_stopped:
                place = self._end - self.unsent_bytes, min(self.unsent_bytes, _CALL_BYTES_MAX)
                try:
                    if not (sent_bytes := os.sendfile(connection.fileno(), file.fileno(), *place)):
                        raise OSError("it has become shorter")
                    self.unsent_bytes -= sent_bytes
                except BlockingIOError:
                    poll.poll(CHECK_INTERVAL_MS)
