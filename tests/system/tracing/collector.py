"""A server that receives spans by OTLP over HTTP, and draws each trace as a tree."""

import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support.waiting import wait_until

ERROR = 2


def attributes_of(span_or_event):
    return {one.key: one.value.ListFields()[0][1] for one in span_or_event.attributes}


def label_of(span):
    """Return a text like ``lost attempt plain 1 died !``. The mark is for a failure."""
    attributes = attributes_of(span)
    words = [span.name, attributes.get("failover.attempt"), attributes.get("failover.outcome")]
    return " ".join(str(one) for one in [*words, "!" * (span.status.code == ERROR)] if one)


class Collector:
    def __init__(self, url):
        self.url = url
        self.env = {"OTEL_EXPORTER_OTLP_ENDPOINT": url, "NO_PROXY": "127.0.0.1"}
        self.spans = []

    def spans_of(self, trace_id):
        return [span for span in self.spans if int.from_bytes(span.trace_id) == trace_id]

    def tree(self, trace_id):
        """Return a line for each span, below its parent. Siblings are ordered by their attempts."""
        spans = self.spans_of(trace_id)
        spans.sort(key=lambda span: (attributes_of(span).get("failover.attempt", 0), span.name))
        ids = {span.span_id for span in spans}

        def lines(span, indent):
            yield indent + label_of(span)
            for child in spans:
                if child.parent_span_id == span.span_id:
                    yield from lines(child, indent + "  ")

        return [line for one in spans if one.parent_span_id not in ids for line in lines(one, "")]

    def expect(self, trace_id, *lines):
        with suppress(AssertionError):
            wait_until(lambda: len(self.spans_of(trace_id)) >= len(lines))
        assert self.tree(trace_id) == [*lines]


@contextmanager
def collecting():
    from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
                collector.spans += [span for scope in resource.scope_spans for span in scope.spans]
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        collector = Collector(f"http://127.0.0.1:{server.server_port}")
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield collector
        server.shutdown()
