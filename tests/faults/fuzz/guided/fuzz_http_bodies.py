"""JSON, forms and queries raise only Refusal, and a written form reads back equal."""

import json
from dataclasses import dataclass
from urllib.parse import urlencode

import balancer.protocol.values.writer  # noqa: F401 (imported now, so that it is instrumented)
from balancer import task
from balancer.protocol.values.payloads import unpack_value
from balancer.web.gateway.arguments.description import Description
from balancer.web.gateway.arguments.form_fields import url_encoded_parts
from balancer.web.gateway.arguments.signature import Signature
from balancer.web.gateway.function_requests import _pack
from balancer.web.gateway.http_request import BINARY, FORM, URL_ENCODED
from balancer.web.gateway.http_response import Refusal
from balancer.web.gateway.upload import read_form
from balancer.worker.loading.descriptions import describe_handler

FORM_TYPE = f"{FORM}; boundary=cut".encode()


@dataclass
class Upload:
    a: bytes
    b: list[int]


def untyped(a, b=1): ...
def file(a: bytes): ...
def files(a: list[bytes]): ...
def model(a: Upload): ...
def numbers(a: int, b: list[float], c: bool = False, d=1, e: dict | None = None): ...
def later_file(b: int | float, a: bytes): ...
@task(validate=True)
def checked(a: bytes, b: int = 1): ...


SIGNATURES = [Signature()] + [
    Description(**json.loads(describe_handler(f"{__name__}:{one.__name__}"))[""]).to_signature()
    for one in (untyped, file, files, model, numbers, later_file, checked)
]


def finish(coroutine):
    try:
        while True:
            coroutine.send(None)
    except StopIteration as end:
        return end.value


def form_of(*parts):
    head = b'--cut\r\nContent-Disposition: form-data; name="%b"%b\r\n\r\n%b\r\n'
    return b"".join(head % part for part in parts) + b"--cut--\r\n"


def check_refusal(refusal):
    assert 400 <= refusal.response().status < 500


def check(data):
    """The input is a byte for the signature, and the type, query and body, one to a line."""
    if data[1:].count(b"\n") < 2:
        return
    kind, query, body = data[1:].split(b"\n", 2)
    try:
        payload = finish(SIGNATURES[data[0] % len(SIGNATURES)].payload_of(body, kind, query))
        small, large = (bytes(_pack(payload, one, "", 1, {}).payload) for one in (False, True))
    except Refusal as refusal:
        check_refusal(refusal)
    else:
        assert small == large
        assert repr(unpack_value(small)) == repr(payload)
    name = query.decode(errors="ignore")
    [field] = url_encoded_parts(urlencode({name: body[:50]}).encode())
    assert (field.name, field.content) == (name, body[:50])
    if b"--cut" not in body and len(name) < 200:
        escaped = name.translate({10: "%0A", 13: "%0D", 34: "%22"}).encode()  # as browsers do
        form = form_of((b"a", b'; filename="%b"' % escaped, body))
        [part] = finish(read_form(form, FORM_TYPE)).parts
        assert (part.name, part.content, part.filename is None) == ("a", body, False)


def seeds():
    upload = b"a", b'; filename="a.png"\r\nContent-Type: image/png', b"\x89PNG"
    text = b"b", b"\r\nContent-Type: text/plain; charset=utf-8", b"5"
    encoded = b"e", b"; filename*=utf-8''a\r\nContent-Transfer-Encoding: 8bit", b"{}"
    forms = form_of(upload), form_of(upload, text), form_of(text, text, encoded), form_of()
    bodies = [(FORM_TYPE, one) for one in forms] + [(BINARY.encode(), b"\0"), (b"", b"")]
    bodies.append(
        (URL_ENCODED.encode(), urlencode({"a": 1, "b": 2.5, "c": "on", "d": ""}).encode())
    )
    for value in {"a": 2**63, "b": [1.5, None, "😀"]}, [1, 2]:
        bodies.append((b"application/json", json.dumps(value).encode()))
    return [
        bytes([number]) + b"\n".join((kind, query, body))
        for number in range(len(SIGNATURES))
        for kind, body in bodies
        for query in (b"", b"b=1", b"a=1&c=no&d=x")
    ]
