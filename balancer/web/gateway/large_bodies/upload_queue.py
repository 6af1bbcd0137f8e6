"""Make large uploads wait for their turn, so that they do not fill the balancer's queue.

Workers on the gateway's machine read an upload from a temporary file. But if the cluster may have
workers on other machines (options ``endpoints`` or ``--on``), the upload has to travel inside the
request's message, and the size limit ``max_body`` then applies to its body and headers together.
Until its turn comes, an upload stays in its temporary file, at most until its deadline.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.inline_task import is_set_before

SHARE_OF_QUEUE = 0.75
"""The share of the balancer's ``queue_limit_bytes`` that uploads may take. The rest is left for
small requests."""


class UploadQueue:
    """Admits uploads in the order of their arrival, as long as they fit into their share of the
    balancer's queue. An upload that is larger than the share is admitted when no other is under
    way."""

    def __init__(self, paths: ClusterPaths) -> None:
        self._paths = paths
        self._used_bytes = 0
        self._waiting: dict[asyncio.Event, int] = {}
        """The waiting uploads in order: the event that is set when each is admitted, and its
        size."""

    @asynccontextmanager
    async def turn(self, size_bytes: int, deadline: float) -> AsyncIterator[None]:
        """Wait until the upload may be sent. Raise TimeoutError at the deadline."""
        self._waiting[admitted := asyncio.Event()] = size_bytes
        self._admit()
        try:
            if not await is_set_before(admitted, deadline):
                raise TimeoutError
            yield
        finally:
            if self._waiting.pop(admitted, None) is None:
                self._used_bytes -= size_bytes
            self._admit()

    def _admit(self) -> None:
        while self._waiting and self._has_room_for(next(iter(self._waiting.values()))):
            first = next(iter(self._waiting))
            self._used_bytes += self._waiting.pop(first)
            first.set()

    def _has_room_for(self, size_bytes: int) -> bool:
        room_bytes = self._paths.queue_limit_bytes * SHARE_OF_QUEUE - self._used_bytes
        return not self._used_bytes or size_bytes <= room_bytes
