"""Let an ASGI application answer a request of our web server."""

import asyncio

from starlette.types import ASGIApp, Message

from balancer.web.http_exchange import HttpExchange, ResponseAborted

_tasks: set[asyncio.Task[None]] = set()
"""The running tasks. An event loop keeps only weak references to tasks, so without this set they
could be garbage-collected."""


async def answer_with(app: ASGIApp, exchange: HttpExchange) -> None:
    """Let the ASGI application answer the request. It runs in a real asyncio task, because
    Starlette does not work in an ``InlineTask``, the lightweight substitute for a task in which our
    web server normally answers requests."""
    _tasks.add(task := asyncio.create_task(_run(app, exchange)))
    task.add_done_callback(_tasks.discard)
    await task


async def _run(app: ASGIApp, exchange: HttpExchange) -> None:
    has_given_body = False
    has_responded = asyncio.Event()

    async def receive() -> Message:
        nonlocal has_given_body
        if has_given_body or exchange.is_over:
            await has_responded.wait()
            return {"type": "http.disconnect"}
        body = bytes(await exchange.receive())
        has_given_body = exchange.is_received
        return {"type": "http.request", "body": body, "more_body": not has_given_body}

    async def send(message: Message) -> None:
        if message["type"] == "http.response.start":
            exchange.start(
                message["status"], message.get("headers", ()), text=message.get("status_text")
            )
        else:
            await exchange.write(message.get("body", b""), has_more=message.get("more_body", False))
        if exchange.is_over:
            has_responded.set()

    scope = {**exchange.request, "type": "http", "path": exchange.path, "root_path": ""}
    try:
        await app(scope | {"asgi": {"version": "3.0", "spec_version": "2.3"}}, receive, send)
    except* ResponseAborted:
        raise ResponseAborted from None
