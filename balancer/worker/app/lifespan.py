"""Run the startup and the shutdown of an ASGI application."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from balancer.worker.logs.error_log import log_error

Message = Mapping[str, Any]
AsgiApp = Callable[..., Awaitable[None]]


class Lifespan:
    """The ASGI lifespan: one call of the application that lasts from its startup to its
    shutdown."""

    def __init__(self, app: AsgiApp) -> None:
        self.state: dict[str, Any] = {}
        self._event = "startup"
        self._events = asyncio.Queue[Message]()
        self._results = asyncio.Queue[Message]()
        self._task = asyncio.create_task(self._run(app))

    async def announce(self, event: str) -> None:
        """Run the "startup" or the "shutdown". Raise RuntimeError if that fails."""
        if self._task.done():
            return
        self._event = event
        self._events.put_nowait({"type": f"lifespan.{event}"})
        result = await self._results.get()
        if result["type"].endswith(".failed"):
            details = result.get("message", "").strip()
            last_line = details.rpartition("\n")[2]
            error = RuntimeError(f"the application's {event} failed: {last_line}")
            error.add_note(details)
            raise error

    async def _run(self, app: AsgiApp) -> None:
        versions = {"version": "3.0", "spec_version": "2.0"}
        scope = {"type": "lifespan", "asgi": versions, "state": self.state}
        has_lifespan = False

        async def receive() -> Message:
            nonlocal has_lifespan
            has_lifespan = True
            return await self._events.get()

        try:
            await app(scope, receive, self._results.put)
        except Exception as error:
            # Do not raise the exception again. An application that does not support the lifespan
            # raises at once, which is no error. If the application has reported a failure in a
            # message, ``announce`` raises that. After any other exception, the ASGI specification
            # says that the server goes on.
            is_reported = not self._results.empty()
            # Do not log a shutdown failure that the application has reported. The exception from
            # ``announce`` ends the process, and is logged then.
            if has_lifespan and not (is_reported and self._event == "shutdown"):
                what = "the application's lifespan raised an exception"
                log_error(what, error, is_printed_elsewhere=is_reported)
        finally:
            self._results.put_nowait({"type": "ended"})
