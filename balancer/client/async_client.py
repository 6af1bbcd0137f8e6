"""The client for asyncio. Its methods have the names and arguments of ``Client``."""

import asyncio
import math
import weakref
from collections import deque
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    AsyncIterator,
    Callable,
    Iterable,
    Iterator,
    Sequence,
)
from contextlib import nullcontext
from itertools import islice
from time import monotonic
from types import TracebackType
from typing import Any, Unpack

from balancer.client.call import CallOptions, PackedRequest
from balancer.client.client import DEFAULT_ADDRESS, DEFAULT_TIMEOUT_S, BaseClient
from balancer.client.connection.asyncio_connection import AsyncCall, CallTask, LoopConnection
from balancer.client.connection.dial_and_reconnect import KeyPath
from balancer.client.map_window import WINDOW, MapPlan, Pack, prepare_map
from balancer.client.named_calls import CallableByName
from balancer.client.streams import ClientStreamSteps, async_chunks_of
from balancer.errors import outcome
from balancer.text.units import checked_seconds
from balancer.wire.reply import Reply


class AsyncClient(BaseClient):
    """A connection to a balancer for asyncio tasks, with any number of requests in flight.

    It reconnects and sends requests again as ``Client`` does. It belongs to the event loop in which
    the first call is made. Close it with ``await client.close()``, or use ``async with``.
    """

    def __init__(
        self,
        address: str | Sequence[str] = DEFAULT_ADDRESS,
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
        key: KeyPath = None,
        otel: bool = False,
    ) -> None:
        """Start to connect. No error is raised if no balancer is running: calls wait for one.

        The arguments and exceptions are those of ``Client``.
        """
        self._timeout_s = checked_seconds("timeout", timeout)
        if otel:
            self._trace_calls()
        self._connection = LoopConnection(address, key)
        weakref.finalize(self, self._connection.close_when_possible)  # as in ``Client``
        self._is_closed = False

    @CallableByName
    async def call(
        self,
        payload: Any,
        *,
        timeout: float | None = None,
        once: bool = False,
        id: bytes | str | None = None,
        **options: Unpack[CallOptions],
    ) -> Any:
        """Send ``payload`` to the cluster and return the handler's result.

        The arguments and exceptions are those of ``Client.call``. If the task is cancelled, the
        client drops the reply; the request may still run.
        """
        reply = await self.send(payload, timeout=timeout, once=once, id=id, **options)
        return outcome(reply, False)

    @CallableByName
    def submit(
        self,
        payload: Any,
        *,
        timeout: float | None = None,
        once: bool = False,
        id: bytes | str | None = None,
        **options: Unpack[CallOptions],
    ) -> CallTask:
        """Send ``payload`` without waiting, and return an ``asyncio.Task`` with the result.

        The arguments, the limit of calls in flight and the effect of ``cancel()`` are those of
        ``Client.submit``.
        """
        request = self._pack(payload, timeout, once, id, options)
        self._connection.check_open()
        return self._connection.start(self._result_of(request))

    async def _result_of(self, request: PackedRequest) -> Any:
        with self._start_span("call", request) or nullcontext():
            return outcome(await self._connection.exchange(request), False)

    async def send(
        self,
        payload: Any,
        *,
        timeout: float | None = None,
        once: bool = False,
        id: bytes | str | None = None,
        **options: Unpack[CallOptions],
    ) -> Reply:
        """Send ``payload`` and return the whole ``Reply``, whatever its status.

        The arguments are those of ``Client.call``. No ClusterError is raised: check
        ``reply.status``.
        """
        request = self._pack(payload, timeout, once, id, options)
        span = self._start_span("call", request)
        if span is None:
            return await self._exchange(request)
        with span:
            return span.record(await self._exchange(request))

    async def _exchange(self, request: PackedRequest) -> Reply:
        call = self._connection.submit(request)
        try:
            await call.owner
        finally:
            self._connection.forget(call)
        return call.reply()

    @CallableByName
    def map(
        self,
        payloads: Iterable[Any] | AsyncIterable[Any],
        *,
        timeout: float | None = None,
        once: bool = False,
        window: int = WINDOW,
        return_exceptions: bool = False,
        ordered: bool = True,
        **options: Unpack[CallOptions],
    ) -> AsyncIterator[Any]:
        """Return an asynchronous iterator over the results of many payloads, in their order.

        The arguments and exceptions are those of ``Client.map``. ``payloads`` may also be an
        asynchronous iterable.
        """
        plan, pack, unanswered = prepare_map(
            self._timeout_s if timeout is None else timeout,
            window=window,
            once=once,
            keep_going=return_exceptions,
            ordered=ordered,
            **options,
        )
        span, pack = self._start_map_span(pack, options.get("route"))
        results = _Map(self, plan, payloads, pack).answers(return_exceptions, unanswered)
        return results if span is None else span.around_async(results)

    @CallableByName
    def stream(
        self,
        payload: Any,
        *,
        timeout: float | None = None,
        once: bool = False,
        id: bytes | str | None = None,
        **options: Unpack[CallOptions],
    ) -> AsyncGenerator[Any, None]:
        """Return an asynchronous iterator over the chunks that the handler yields, as they come.

        The arguments and exceptions are those of ``Client.stream``. After a ``break`` in a loop the
        worker is freed when Python collects the iterator; ``aclose()`` frees it at once.
        """
        request = self._pack(payload, timeout, once, id, options)
        span = self._start_span("stream", request)
        chunks = async_chunks_of(self._connection, ClientStreamSteps(request), self)
        return chunks if span is None else span.around_async(chunks)

    async def close(self) -> None:
        """Close the connection. Calls that other tasks still wait for raise ``Unavailable``."""
        self._is_closed = True
        await self._connection.stop_cancelled()
        self._connection.close()

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        try:
            if kind is None:
                await self._connection.wait_for_started()
        finally:
            await self.close()


class _Source:
    """Reads the payloads that were given to ``AsyncClient.map``, without blocking the loop."""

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
        """Return a list with the map's next payload, or an empty list if there are no more.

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


class _Map:
    """One running ``AsyncClient.map``: it sends the payloads, and yields their results."""

    def __init__(
        self,
        client: AsyncClient,
        plan: MapPlan[PackedRequest],
        payloads: Iterable[Any] | AsyncIterable[Any],
        pack: Pack,
    ) -> None:
        self._client = client  # a client that is garbage-collected closes its connection
        self._plan = plan
        self._wake_up = asyncio.Event()
        self._source = _Source(payloads, self._wake_up.set)
        self._pack = pack
        self._in_flight: dict[AsyncCall, int] = {}
        self._ended: deque[AsyncCall] = deque()

    async def answers(
        self, return_exceptions: bool, payloads: dict[int, Any] | None = None
    ) -> AsyncGenerator[Any, None]:
        """Yield the map's results, each in a pair with its payload if ``payloads`` is given. When
        the iteration ends, stop waiting for the requests still in flight."""
        try:
            while not self._plan.is_done:
                self._wake_up.clear()
                is_payload_missing = self._send_next()
                if self._ended:
                    self._read_ended(self._ended.popleft())
                for number, reply in self._plan.answers():
                    result = outcome(reply, return_exceptions)
                    yield result if payloads is None else (payloads.pop(number), result)
                if not self._ended and (is_payload_missing or self._plan.must_wait(monotonic())):
                    await self._wait()
        finally:
            for call in self._in_flight:
                self._client._connection.forget(call)
            await self._source.close()

    def _send_next(self) -> bool:
        """Send as many of the map's requests as may be in flight. Return True if the caller's
        asynchronous iterator has not produced the next payload yet."""
        plan, now, is_payload_missing = self._plan, monotonic(), False
        if plan.wants_item(now):
            payloads = self._source.take()
            if payloads:
                plan.add(self._pack(payloads[0]))
            elif payloads is None:
                is_payload_missing = True
            else:
                plan.complete()
        while (item := plan.next_to_send(monotonic())) is not None:
            submit = self._client._connection.submit
            call = submit(item[1], self._on_call_ended, is_burst=bool(self._ended))
            self._in_flight[call] = item[0]
        return is_payload_missing

    def _on_call_ended(self, call: AsyncCall) -> None:
        self._ended.append(call)
        self._wake_up.set()

    def _read_ended(self, call: AsyncCall) -> None:
        if call in self._in_flight:  # an interrupt may have it reported twice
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
