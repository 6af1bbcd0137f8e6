"""Pass HTTP requests to an ASGI application, and run its lifespan.

The application runs on the worker's event loop. That loop stops whenever there is something to
send, and runs again between requests. So what follows a response, such as a background task, does
not delay it.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Mapping
from time import monotonic
from typing import Any
from urllib.parse import unquote

from balancer.text.printable_text import printable_block
from balancer.wire.http_messages import HttpRequest
from balancer.worker.app.exchange import Exchange
from balancer.worker.async_handlers import process_loop
from balancer.worker.exception_text import format_traceback
from balancer.worker.handler import current_request, own_request

SILENCE_MAX_S = 0.5
"""A response that has begun gets an empty chunk after this time. So a quiet stream of events does
not time out, and its application learns soon that the client has left."""
TASKS_SHARE_OF_GRACE, CLEANUP_SHARE_OF_GRACE = 0.8, 0.1
"""The shares of ``stop_grace`` for background tasks, and for the ``finally`` blocks of those that
are then cancelled. The rest is for the application's shutdown."""

Message = Mapping[str, Any]
AsgiApp = Callable[..., Awaitable[None]]


class AsgiServer:
    """An ASGI application between its startup and its shutdown."""

    def __init__(self, app: AsgiApp, stop_grace_s: float) -> None:
        """Run the application's startup. Raise RuntimeError if that fails."""
        self._app = app
        self._stop_grace_s = stop_grace_s
        self._state: dict[str, Any] = {}
        self._calls: set[asyncio.Task[None]] = set()
        self._events, self._results = asyncio.Queue[Message](), asyncio.Queue[Message]()
        self._lifespan = process_loop().start(self._run_lifespan())
        process_loop().run(self._announce("startup"))

    def begin(self, request: HttpRequest) -> Exchange:
        """Start a call of the application."""
        exchange = AsgiExchange(request)
        call = process_loop().start(exchange.run(self._app, self._scope_of(request)))
        self._calls.add(call)
        call.add_done_callback(self._calls.discard)
        return exchange

    def close(self) -> None:
        """Wait for the background tasks of requests, then run the application's shutdown."""
        if left := self._wait_for_calls(TASKS_SHARE_OF_GRACE):
            fix = "raise --stop-grace to let them finish"
            print(f"background tasks are cancelled ({len(left)}): {fix}", file=sys.stderr)
            for call in left:
                call.cancel()
            self._wait_for_calls(CLEANUP_SHARE_OF_GRACE)
        process_loop().run(self._announce("shutdown"))

    def _wait_for_calls(self, share_of_grace: float) -> set[asyncio.Task[None]]:
        """Return the calls that have not ended within this share of ``stop_grace``."""
        if self._calls:
            timeout_s = self._stop_grace_s * share_of_grace
            process_loop().run(asyncio.wait(self._calls, timeout=timeout_s))
        return {call for call in self._calls if not call.done()}

    def _scope_of(self, request: HttpRequest) -> dict[str, Any]:
        client, server = request["client"], request["server"]
        return {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "http_version": request["http_version"],
            "method": request["method"],
            "scheme": request["scheme"],
            "path": unquote(request["raw_path"].decode(errors="replace")),
            "raw_path": request["raw_path"],
            "query_string": request["query_string"],
            "root_path": "",
            "headers": [*map(tuple, request["headers"])],
            "client": client and tuple(client),
            "server": server and tuple(server),
            "state": self._state.copy(),
        }

    async def _run_lifespan(self) -> None:
        versions = {"version": "3.0", "spec_version": "2.0"}
        scope = {"type": "lifespan", "asgi": versions, "state": self._state}
        has_lifespan = False

        async def receive() -> Message:
            nonlocal has_lifespan
            has_lifespan = True
            return await self._events.get()

        try:
            await self._app(scope, receive, self._results.put)
        except Exception as error:
            # An application without a lifespan raises at once. ``_announce`` raises a reported
            # failure. After any other exception, the specification has the server go on.
            if has_lifespan and self._results.empty():
                trace = printable_block(format_traceback(error))
                print(f"the application's lifespan raised: {trace}", file=sys.stderr)
        finally:
            self._results.put_nowait({"type": "ended"})

    async def _announce(self, event: str) -> None:
        if not self._lifespan.done():
            self._events.put_nowait({"type": f"lifespan.{event}"})
            result = await self._results.get()
            if result["type"].endswith(".failed"):
                details = result.get("message", "").strip()
                last_line = details.rpartition("\n")[2]
                error = RuntimeError(f"the application's {event} failed: {last_line}")
                error.add_note(details)
                raise error


class _ClientGone(OSError):
    """Raised in the application if it sends a body that nobody reads."""


class AsgiExchange(Exchange):
    """One call of an ASGI application."""

    def __init__(self, request: HttpRequest) -> None:
        super().__init__(request)
        self._request_body: bytes | None = request["body"]
        self._block: bytes | None = None
        """What the application has sent and ``read`` has not yet returned."""
        self._error: BaseException | None = None
        self._may_send, self._is_closed = asyncio.Event(), asyncio.Event()
        self._has_refused_body = False
        self._may_be_silent = False
        """True for server-sent events, and after the first part of any other body. Until then, the
        time limits apply and another worker can take over."""

    def read(self) -> bytes:
        self.make_current = current_request.make_current  # each chunk has its own deadline
        self._may_send.set()
        loop, silent_until = process_loop(), monotonic() + SILENCE_MAX_S
        while self._block is None:
            if self._error is not None:
                error, self._error = self._error, None
                raise error
            if self._may_be_silent and monotonic() >= silent_until:
                return b""
            loop.run_until_readable((), SILENCE_MAX_S)
        block, self._block = self._block, None
        return block

    def close(self) -> None:
        self._is_closed.set()
        self._may_send.set()
        self._log_error()

    async def run(self, app: AsgiApp, scope: dict[str, Any]) -> None:
        """Call the application. Keep its exception for ``read``, or log it if that is too late."""
        if self.make_current is not None:
            own_request.set(lambda: self.make_current())  # type: ignore[misc]
        try:
            await app(scope, self._receive, self._send)
            if not self.is_complete and not self._is_closed.is_set():
                raise RuntimeError("the application returned without completing its response")
        except BaseException as error:
            self._error = error
            if self._is_closed.is_set():
                self._log_error()
            else:
                asyncio.get_running_loop().stop()

    async def _receive(self) -> Message:
        body, self._request_body = self._request_body, None
        if body is not None:
            return {"type": "http.request", "body": body, "more_body": False}
        await self._is_closed.wait()
        return {"type": "http.disconnect"}

    async def _send(self, message: Message) -> None:
        expected = "http.response.body" if self.status else "http.response.start"
        if message["type"] != expected:
            raise RuntimeError(f"expected the ASGI message {expected}, not {message['type']}")
        if not self.status:
            headers = [(bytes(name), bytes(value)) for name, value in message.get("headers", ())]
            self._set_head(int(message["status"]), headers)
            self._may_be_silent = any(one.startswith(b"text/event-stream") for _, one in headers)
            return
        block = bytes(message.get("body", b""))
        if self.is_complete or self._is_closed.is_set():
            self._has_refused_body |= bool(block)
            if block:
                raise _ClientGone("the client needs no more of the response")
            return await asyncio.sleep(0)
        block = self._counted(block, is_last=not message.get("more_body"))
        self._block = (self._block or b"") + block
        self._may_be_silent = True
        self._may_send.clear()
        asyncio.get_running_loop().stop()
        await self._may_send.wait()

    def _log_error(self) -> None:
        error, self._error = self._error, None
        is_expected = self._has_refused_body or isinstance(error, asyncio.CancelledError)
        if error is not None and not is_expected:
            self.log_late_error(error)
