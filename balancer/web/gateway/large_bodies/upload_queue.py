"""Let uploads that travel in messages wait for each other, so that they do not fill the queue.

Bodies travel in messages with ``endpoints`` or ``--on``. ``max_body`` then holds for body and
headers together. An upload waits in its file, at most until its deadline.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from balancer.web.gateway.cluster_paths import ClusterPaths

SHARE_OF_QUEUE = 0.75
"""The rest of ``queue_limit_bytes`` is left to small requests."""


class UploadQueue:
    """Admits uploads in order, while they fit into their share of the balancer's queue. One that
    is larger goes alone."""

    def __init__(self, paths: ClusterPaths) -> None:
        self._paths = paths
        self._used_bytes = 0
        self._first_in_line = asyncio.Lock()
        self._has_shrunk = asyncio.Event()

    @asynccontextmanager
    async def turn(self, size_bytes: int, deadline: float) -> AsyncIterator[None]:
        """Wait until the upload may be sent. Raise TimeoutError at the deadline."""
        async with asyncio.timeout_at(deadline), self._first_in_line:
            while not self._has_room_for(size_bytes):
                self._has_shrunk.clear()
                await self._has_shrunk.wait()
        self._used_bytes += size_bytes
        try:
            yield
        finally:
            self._used_bytes -= size_bytes
            self._has_shrunk.set()

    def _has_room_for(self, size_bytes: int) -> bool:
        room_bytes = self._paths.queue_limit_bytes * SHARE_OF_QUEUE - self._used_bytes
        return not self._used_bytes or size_bytes <= room_bytes
