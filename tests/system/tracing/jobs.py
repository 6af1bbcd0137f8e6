"""Handlers and applications that export their spans with the real SDK. A request says what to do
in each attempt, such as ``["die", "answer"]``."""

import asyncio
import os
import signal
import time

from opentelemetry import baggage, trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SimpleSpanProcessor

from balancer import Client, Decline, current

provider = TracerProvider()
processor = BatchSpanProcessor if os.environ.get("BUFFERS_SPANS") else SimpleSpanProcessor
provider.add_span_processor(processor(OTLPSpanExporter()))
trace.set_tracer_provider(provider)
in_span = trace.get_tracer(__name__).start_as_current_span


def act(steps):
    match steps[min(current().attempt, len(steps)) - 1]:
        case "die":
            os.kill(os.getpid(), signal.SIGKILL)
        case "hang":
            time.sleep(3600)
        case "decline":
            raise Decline
        case "raise":
            raise ValueError("no good")
    with in_span("own"):
        return "done"


class Jobs:
    def plain(self, steps):
        return act(steps)

    async def awaited(self, steps):
        await asyncio.sleep(0)
        return act(steps)

    def chunks(self, steps):
        with in_span("generator"):
            yield "begun"
            yield act(steps)

    async def awaited_chunks(self, steps):
        with in_span("generator"):
            yield "begun"
            yield act(steps)

    def endless(self, _):
        while True:
            yield "more"


class Together:
    def batch(self, requests):
        with in_span("own"):
            return [ValueError("no good") if one == "raise" else len(requests) for one in requests]


def fastapi():
    from fastapi import FastAPI

    app = FastAPI()

    @app.get("/{steps:path}")
    def endpoint(steps: str):
        return act(steps.split("/"))

    return app


def wsgi(environ, start_response):
    body = act(environ["PATH_INFO"].split("/")[1:]).encode()
    start_response("200 OK", [])
    return [body]


def calling_wsgi(environ, start_response):
    with Client(os.environ["CLUSTER_BIND"], otel=True, timeout=300) as client:
        body = client.call.plain(environ["PATH_INFO"].split("/")[1:]).encode()
    start_response("200 OK", [])
    return [body]


async def asgi(scope, receive, send):
    if scope["type"] == "http":
        body = act(scope["path"].split("/")[1:]).encode()
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": body})


class _LingeringBody(list):
    def close(self):
        time.sleep(3600)


def lingering_wsgi(environ, start_response):
    start_response("200 OK", [])
    return _LingeringBody([baggage.get_baggage("to").encode()])


async def lingering_asgi(scope, receive, send):
    if scope["type"] == "http":
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": baggage.get_baggage("to").encode()})
        await asyncio.sleep(3600)
