"""JSON, forms and queries raise only BadRequest, and a written form reads back equal."""

import json
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import urlencode

import balancer.protocol.values.writer
import balancer.worker.contract.http_arguments  # noqa: F401
from balancer import BadRequest, task
from balancer.protocol.bodies.http_call import (
    BINARY,
    FORM,
    URL_ENCODED,
    HttpCall,
    head_of,
    read_http_call,
)
from balancer.protocol.bodies.multipart import multipart_parts
from balancer.protocol.wire.task import Task
from balancer.router.links.request_fitting import Fitting
from balancer.worker.contract.contract import Contract, Outside

FORM_TYPE = f"{FORM}; boundary=cut".encode()


@dataclass
class Upload:
    a: bytes
    b: list[int]


def whole(request): ...
def untyped(a, b=1): ...
def file(a: bytes): ...
def files(a: list[bytes]): ...
def model(a: Upload): ...
def numbers(a: int, b: list[float], c: bool = False, d=1, e: dict | None = None): ...
def later_file(b: int | float, a: bytes): ...
@task(validate=True)
def checked(a: bytes, b: int = 1): ...


CONTRACTS = [
    Contract(one, is_batch=False, has_chunks=False)
    for one in (whole, untyped, file, files, model, numbers, later_file, checked)
]
FOR_OWN_WORKER = Fitting(1 << 20, is_encrypted=False)


def form_of(*parts):
    head = b'--cut\r\nContent-Disposition: form-data; name="%b"%b\r\n\r\n%b\r\n'
    return b"".join(head % part for part in parts) + b"--cut--\r\n"


def check(data):
    """The input is a byte for the signature, and the type, query and body, one to a line."""
    if data[1:].count(b"\n") < 2:
        return
    kind, query, body = data[1:].split(b"\n", 2)
    payload = head_of(kind, query, len(body)) + body
    call = read_http_call(payload)
    assert call == (kind, query, body)
    with suppress(BadRequest):
        CONTRACTS[data[0] % len(CONTRACTS)].arguments_from(Outside(call, is_http=True))
    fitted = FOR_OWN_WORKER.fit(Task(payload, "a", 1, 60))
    assert isinstance(fitted, Task) or fitted.error
    name = query.decode(errors="ignore")
    [field] = HttpCall(b"", urlencode({name: body[:50]}).encode(), b"").query_parts([name])
    assert (field.name, field.content) == (name, body[:50])
    if b"--cut" not in body and len(name) < 200:
        escaped = name.translate({10: "%0A", 13: "%0D", 34: "%22"}).encode()  # as browsers do
        form = form_of((b"a", b'; filename="%b"' % escaped, body))
        [part] = multipart_parts(memoryview(form), FORM_TYPE)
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
        for number in range(len(CONTRACTS))
        for kind, body in bodies
        for query in (b"", b"b=1", b"a=1&c=no&d=x")
    ]
