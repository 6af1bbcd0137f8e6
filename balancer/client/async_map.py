"""Run ``AsyncClient.map`` on an event loop; its payloads may come from an asynchronous iterable."""

import asyncio
import math
from collections import deque
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterable, Iterator
from itertools import islice
from time import monotonic
from typing import Any

from balancer.client.calls import Request
from balancer.client.connection.asyncio_connection import AsyncCall
from balancer.client.map_window import Plan
from balancer.errors import outcome


class _Source:
    """Read payloads one at a time, without blocking.

    A task fetches the next payload of an asynchronous iterable.
    """

    def __init__(
        self, payloads: Iterable[Any] | AsyncIterable[Any], on_fetched: Callable[[], None]
    ) -> None:
        self._payloads: Iterator[Any] | None = None
        self._async_payloads: AsyncIterator[Any] | None = None
        if isinstance(payloads, AsyncIterable):
            self._async_payloads = aiter(payloads)
        else:
            self._payloads = iter(payloads)
        self._fetch: asyncio.Task[list[Any]] | None = None
        self._on_fetched = on_fetched

    def take(self) -> list[Any] | None:
        """Return a list with the next payload, or an empty list at the end.

        Return None if the payload is not there yet. ``on_fetched`` is then called when it is.
        """
        if self._payloads is not None:
            return list(islice(self._payloads, 1))
        if self._fetch is None:
            self._fetch = asyncio.create_task(self._next())
            self._fetch.add_done_callback(lambda _: self._on_fetched())
        if not self._fetch.done():
            return None
        fetch, self._fetch = self._fetch, None
        return fetch.result()

    async def _next(self) -> list[Any]:
        assert self._async_payloads is not None
        async for payload in self._async_payloads:
            return [payload]
        return []

    async def close(self) -> None:
        if self._fetch is not None:
            self._fetch.cancel()
            await asyncio.gather(self._fetch, return_exceptions=True)


class AsyncMap:
    """One running ``map``. The caller iterates over ``answers()``."""

    def __init__(
        self,
        plan: Plan[Request],
        payloads: Iterable[Any] | AsyncIterable[Any],
        *,
        pack: Callable[[Any], Request | Exception],
        submit: Callable[[Request], AsyncCall],
        forget: Callable[[AsyncCall], None],
    ) -> None:
        self._plan = plan
        self._wake_up = asyncio.Event()
        self._source = _Source(payloads, self._wake_up.set)
        self._pack = pack
        self._submit = submit
        self._forget = forget
        self._in_flight: dict[AsyncCall, int] = {}
        self._ended: deque[AsyncCall] = deque()

    async def answers(
        self, return_exceptions: bool, payloads: dict[int, Any] | None = None
    ) -> AsyncIterator[Any]:
        """Yield the results. At the end, drop the requests still in flight. If the ``payloads`` are
        given by the numbers of their items, yield a pair of payload and result."""
        try:
            while not self._plan.is_done:
                self._wake_up.clear()
                is_payload_missing = self._send_next()
                self._read_ended()
                for number, reply in self._plan.answers():
                    result = outcome(reply, return_exceptions)
                    yield result if payloads is None else (payloads.pop(number), result)
                if is_payload_missing or self._plan.must_wait(monotonic()):
                    await self._wait()
        finally:
            for call in self._in_flight:
                self._forget(call)
            await self._source.close()

    def _send_next(self) -> bool:
        """Send what the plan allows now. Return True if it waits for the next payload."""
        is_payload_missing = False
        if self._plan.wants_item(monotonic()):
            payloads = self._source.take()
            if payloads:
                request = self._pack(payloads[0])
                if isinstance(request, Exception):
                    self._plan.add_failed(request)
                else:
                    self._plan.add(request)
            elif payloads is None:
                is_payload_missing = True
            else:
                self._plan.complete()
        while (item := self._plan.next_to_send(monotonic())) is not None:
            number, request = item
            self._send(number, request)
        return is_payload_missing

    def _send(self, number: int, request: Request) -> None:
        call = self._submit(request)
        self._in_flight[call] = number
        call.owner.add_done_callback(lambda _: self._on_call_ended(call))

    def _on_call_ended(self, call: AsyncCall) -> None:
        self._ended.append(call)
        self._wake_up.set()

    def _read_ended(self) -> None:
        while self._ended:
            call = self._ended.popleft()
            self._plan.timeout_s = call.timeout_s
            self._plan.ended(self._in_flight.pop(call), call.reply(), monotonic())

    async def _wait(self) -> None:
        pause_s = self._plan.wakes_at(monotonic()) - monotonic()
        timer = None
        if pause_s != math.inf:
            timer = asyncio.get_running_loop().call_later(max(0.0, pause_s), self._wake_up.set)
        await self._wake_up.wait()
        if timer is not None:
            timer.cancel()
