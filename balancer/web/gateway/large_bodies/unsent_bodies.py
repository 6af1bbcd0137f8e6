"""Hold the parts of responses that their clients have not read yet, with a limit on memory.

If these parts take more than MEMORY_BYTES_MAX, the oldest are moved to temporary files. So slow
clients are served from the disk, while the parts for fast clients are usually sent before they
would be moved.

If the disk has no room, up to FULL_DISK_MEMORY_BYTES_MAX more are kept in memory. Beyond that, a
part is dropped, which aborts its download, and a warning is logged.
"""

import asyncio
from dataclasses import dataclass

from balancer.system.process.memory_allocator import return_freed_memory
from balancer.web.access import WarningLog
from balancer.web.gateway.large_bodies.temporary_files import BodyFile, NoRoom, TemporaryFiles
from balancer.web.http_exchange import PIECE_BYTES, WRITE_BYTES, HttpExchange, ResponseAborted

MEMORY_BYTES_MAX = 32 << 20
FULL_DISK_MEMORY_BYTES_MAX = 256 << 20
"""How many bytes of responses may stay in memory beyond MEMORY_BYTES_MAX because the disk has no
room for them."""
FEW_CLIENTS = 16
"""With up to this many clients, responses are written in large pieces, which is faster. With more,
the pieces are small, because each slow client keeps two pieces in memory."""


@dataclass(slots=True, eq=False)
class UnsentBody:
    """A part of a response that is waiting to be sent, in memory (``data``) or in ``file``. It has
    neither if it was dropped for lack of room."""

    size_bytes: int
    data: bytes = b""
    file: BodyFile | None = None
    start_in_file: int = 0

    async def read_piece(self, start: int, end: int) -> bytes | memoryview:
        """Return the bytes from ``start`` to ``end``. They are a copy, so that a piece that waits
        for a slow client does not keep the whole part in memory."""
        if self.data or not self.size_bytes:
            return self.data[start:end]
        if self.file is None:
            raise ResponseAborted
        return await self.file.read(self.start_in_file + start, end - start)


class UnsentBodies:
    """Sends parts of responses at the pace of their clients."""

    def __init__(self, files: TemporaryFiles, log: WarningLog) -> None:
        self._files = files
        self._log = log
        self._in_memory: dict[UnsentBody, None] = {}
        """The large parts that count against the memory limit, as an ordered set, oldest first."""
        self._memory_bytes = 0
        self._clients = 0
        self._moves: dict[UnsentBody, asyncio.Task[None]] = {}
        self._without_room: set[UnsentBody] = set()

    async def send(self, body: UnsentBody, exchange: HttpExchange, *, is_last: bool) -> None:
        """Send a part of a response to its client. The caller must keep no other reference to the
        part's bytes, or moving them to a file would free no memory."""
        self._add(body)
        try:
            end, has_more_pieces = 0, True
            while has_more_pieces:
                piece_bytes = WRITE_BYTES if self._clients <= FEW_CLIENTS else PIECE_BYTES
                start, end = end, min(end + piece_bytes, body.size_bytes)
                has_more_pieces = end < body.size_bytes
                await exchange.write(
                    await body.read_piece(start, end),
                    has_more=has_more_pieces or not is_last,
                    has_more_pieces=has_more_pieces,
                )
        finally:
            self._remove(body)

    def _add(self, body: UnsentBody) -> None:
        self._clients += 1
        if len(body.data) > PIECE_BYTES:
            self._in_memory[body] = None
            self._memory_bytes += body.size_bytes
        while self._memory_bytes > MEMORY_BYTES_MAX:
            oldest = next(iter(self._in_memory))
            self._stop_counting(oldest)
            self._moves[oldest] = asyncio.create_task(self._move_to_file(oldest))

    def _stop_counting(self, body: UnsentBody) -> None:
        if body in self._in_memory:
            del self._in_memory[body]
            self._memory_bytes -= body.size_bytes

    def _remove(self, body: UnsentBody) -> None:
        self._clients -= 1
        self._stop_counting(body)
        self._without_room.discard(body)
        if move := self._moves.pop(body, None):
            move.cancel()
            if body.file is not None:
                body.file.close()
        body.data = b""
        if move and not self._moves:
            # This was the last part that had to be moved to a file, so the slow clients are gone.
            # Return the memory that their responses took to the operating system.
            return_freed_memory()

    async def _move_to_file(self, body: UnsentBody) -> None:
        body.file = BodyFile(self._files)
        try:
            await body.file.append(body.data)
        except NoRoom as error:
            body.file.close()
            body.file = None
            kept_bytes = sum(one.size_bytes for one in self._without_room)
            if not kept_bytes or kept_bytes + body.size_bytes <= FULL_DISK_MEMORY_BYTES_MAX:
                self._without_room.add(body)
                self._log.warn("responses wait in memory", f"their clients are slow, and {error}")
                return
            self._log.warn(
                "a download was ended", f"the memory for unsent responses is full, and {error}"
            )
        body.data = b""
