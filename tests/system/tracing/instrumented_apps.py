"""Applications with OpenTelemetry's own instrumentation. They write their spans to ``$SPANS``."""

import json
import os

from opentelemetry import baggage, trace
from opentelemetry.sdk.trace import SpanProcessor, TracerProvider
from opentelemetry.sdk.trace.sampling import ALWAYS_OFF, ALWAYS_ON, ParentBased, Sampler


class SkipsOneRoute(Sampler):
    """It decides by what only the application's own server span shows."""

    def should_sample(self, parent_context, trace_id, name, kind=None, attributes=None, **_):
        assert not name.startswith("attempt") or "url.path" in attributes
        is_skipped = not name.startswith("attempt") and "skipped" in f"{name} {attributes}"
        sampler = ALWAYS_OFF if is_skipped else ALWAYS_ON
        return sampler.should_sample(parent_context, trace_id, name, kind, attributes)

    def get_description(self):
        return "skips one route"


class ToFile(SpanProcessor):
    def on_end(self, span):
        with open(os.environ["SPANS"], "a") as file:
            file.write(json.dumps(json.loads(span.to_json())) + "\n")


provider = TracerProvider(sampler=ParentBased(SkipsOneRoute()))
provider.add_span_processor(ToFile())
trace.set_tracer_provider(provider)
urlpatterns = []


def parts(what):
    """Return the body in parts. Raise for an error."""
    with trace.get_tracer(__name__).start_as_current_span("own") as span:
        span.set_attribute("tenant", str(baggage.get_baggage("tenant")))
        if what == "error":
            raise ValueError("no good")
    return [b"a", b"b", b"c"] if what == "stream" else [b"a"]


def fastapi():
    from fastapi import FastAPI
    from fastapi.responses import Response, StreamingResponse
    from opentelemetry.instrumentation.fastapi import FastAPIInstrumentor

    app = FastAPI()

    @app.get("/{what}")
    def view(what: str):
        body = parts(what)
        return StreamingResponse(iter(body)) if body[1:] else Response(*body)

    FastAPIInstrumentor.instrument_app(app)
    return app


def flask():
    from flask import Flask
    from opentelemetry.instrumentation.flask import FlaskInstrumentor

    app = Flask(__name__)

    @app.get("/<what>")
    def view(what):
        body = parts(what)
        return iter(body) if body[1:] else body[0]

    FlaskInstrumentor().instrument_app(app)
    return app


def django():
    from django.conf import settings
    from django.core.wsgi import get_wsgi_application
    from django.http import HttpResponse, StreamingHttpResponse
    from django.urls import path
    from opentelemetry.instrumentation.django import DjangoInstrumentor

    def view(request, what):
        body = parts(what)
        return StreamingHttpResponse(iter(body)) if body[1:] else HttpResponse(*body)

    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="none")
    urlpatterns.append(path("<what>", view))
    DjangoInstrumentor().instrument()
    return get_wsgi_application()
