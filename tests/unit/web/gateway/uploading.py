"""Pass a body to the gateway's code for uploads, without a server."""

import asyncio
from types import SimpleNamespace

from balancer.web.gateway import form_payload
from balancer.web.gateway.http_request import read_payload
from balancer.web.gateway.request_body import BodyMemory
from balancer.web.gateway.upload import Form
from balancer.web.http_exchange import HttpExchange

FORM = "multipart/form-data; boundary=cut"
FILE = b'Content-Disposition: form-data; name="file"; filename="a.jpg"\r\n'
FIELD = b'Content-Disposition: form-data; name="size"\r\n'
TEXT_IN = b"Content-Type: text/plain; charset=%b\r\n"
PICTURE = b"\xff\xd8" + bytes(range(256))


def payload_of(body, content_type):
    request, headers = (
        {"method": "POST", "raw_path": b"/"},
        {b"content-type": content_type.encode()},
    )
    exchange = HttpExchange(None, request, headers, keeps_alive=True)
    exchange.add_body(body)
    exchange.end_body()
    limits = SimpleNamespace(max_body_bytes=1 << 20, queue_limit_bytes=1 << 20)
    payload = asyncio.run(read_payload(exchange, BodyMemory(limits)))
    return form_payload.payload_of(payload, {}) if isinstance(payload, Form) else payload


def form(*parts):
    return b"".join(b"--cut\r\n%b\r\n%b\r\n" % part for part in parts) + b"--cut--\r\n"
