"""Send what an async generator yields, in a worker with ``--concurrency``."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import Any

from balancer.protocol.wire.worker_messages import END_REPLY
from balancer.worker.calls.streams import reply_with_chunk
from balancer.worker.handler import Handler
from balancer.worker.lanes.lane import Lane
from balancer.worker.streaming.chunk_exchange import ChunkExchange
from balancer.worker.streaming.turns import RECEIVE_INTERVAL_S


class AsyncStream:
    """Does what ``send_chunks`` does, but waits without blocking the event loop."""

    def __init__(self, lane: Lane, exchange: ChunkExchange) -> None:
        self.has_begun = False
        self._lane = lane
        self._exchange = exchange
        self._changed = asyncio.Event()
        lane.on_message = self._on_message

    async def send(self, chunks: AsyncGenerator[Any], handler: Handler) -> list[bytes]:
        """Run the generator until it ends or its client has left. Return the reply that is to
        follow its chunks, or raise its exception."""
        lane, exchange = self._lane, self._exchange
        began_at = paused_at = lane.began_at
        async for chunk in chunks:
            reply, is_chunk = reply_with_chunk(lane.task, chunk, handler)
            if not is_chunk:
                return reply
            self.has_begun = True
            with exchange.lock:
                exchange.write(reply.pop(), began_at)
            # A generator that never awaits must not keep the other requests from running.
            if began_at > paused_at + RECEIVE_INTERVAL_S:
                await asyncio.sleep(0)
                paused_at = began_at
            while pause_s := self._pause_s():
                await self._wait(pause_s)
            if exchange.client_has_left:
                break
            lane.begin_step()
            began_at = lane.began_at
        return END_REPLY

    async def end_with(self, reply: list[bytes]) -> list[bytes] | None:
        """Wait until the chunks are sent. Return the last reply, or None if nobody waits for it."""
        with self._exchange.lock:
            self._exchange.end_with(reply)
        while not self._exchange.is_over:
            await self._wait(None)
        return self._exchange.last_reply

    def close(self) -> None:
        """Send nothing more, even if the request was cancelled with chunks unsent."""
        with self._exchange.lock:
            self._exchange.drop_unsent()

    def _on_message(self) -> None:
        with self._exchange.lock:
            self._exchange.advance()
        self._changed.set()

    def _pause_s(self) -> float:
        with self._exchange.lock:
            return self._exchange.pause_s()

    async def _wait(self, timeout_s: float | None) -> None:
        """Wait for a message from the balancer."""
        self._changed.clear()
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._changed.wait()
