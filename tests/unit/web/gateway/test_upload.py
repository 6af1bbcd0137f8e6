"""The type of a body decides whether the handler gets JSON, a file or the parts of a form."""

import asyncio
from types import SimpleNamespace

import pytest

from balancer.web.gateway import form_payload
from balancer.web.gateway.http_request import read_payload
from balancer.web.gateway.http_response import Refusal
from balancer.web.gateway.request_body import BodyMemory
from balancer.web.gateway.upload import PARTS_MAX, Form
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


@pytest.mark.parametrize("kind", ["Image/JPEG; a=b", "audio/wav", "application/pdf"])
@pytest.mark.parametrize("body", [PICTURE, b"12"], ids=["picture", "like JSON"])
def test_media_arrive_as_bytes(kind, body):
    assert payload_of(body, kind) == body


@pytest.mark.parametrize("kind", ["text/csv", "application/zip"])
def test_other_files_arrive_as_bytes(kind):
    assert payload_of(b"a,b\r\n", kind) == b"a,b\r\n"


@pytest.mark.parametrize(
    "kind",
    ["", "text/plain", "application/x-www-form-urlencoded", "text/html", "image/x+json", FORM],
)
def test_json_may_have_a_wrong_type(kind):
    assert payload_of(b'{"a": 1}', kind) == {"a": 1}


@pytest.mark.parametrize(
    "content", [PICTURE, b"", b"12", b"\r\n\r\n", b"\n\r", b"a--cut\r\n--cutlery\r\n--cut--x\r"]
)
def test_the_only_file_of_a_form_arrives_exactly(content):
    assert payload_of(form((FILE, content)), FORM) == content


@pytest.mark.parametrize(
    ("body", "kind"),
    [
        (b"preamble\r\n" + form((FILE, PICTURE)) + b"epilogue", FORM),
        (form((FILE, PICTURE)).removesuffix(b"\r\n"), FORM),
        (form((FILE, PICTURE)).replace(b"cut\r", b"cut \t\r"), FORM),
        (form((FILE, PICTURE)).replace(b"cut", b"(a+ b"), 'Multipart/Form-Data; Boundary="(a+ b"'),
        (form((FILE.replace(b"a.jpg", "猫".encode()), PICTURE)), FORM),
        (form((FILE.replace(b'="a.jpg"', b"*=utf-8''a.jpg"), PICTURE)), FORM),
        (form((FIELD + b"Content-Type: image/jpeg\r\n", PICTURE)), FORM),
        (form((FILE + b"Content-Transfer-Encoding: binary\r\n", PICTURE)), FORM),
    ],
    ids=["preamble", "no end", "padding", "quoted", "UTF-8", "RFC 2231", "no name", "binary"],
)
def test_the_file_is_read_from_every_variant_of_a_form(body, kind):
    assert payload_of(body, kind) == PICTURE


@pytest.mark.parametrize(
    ("parts", "payload"),
    [
        ([(FILE, PICTURE), (FIELD, b"10")], {"file": PICTURE, "size": "10"}),
        ([(FIELD, "猫\r\n".encode())], {"size": "猫\r\n"}),
        ([(FILE, b""), (FIELD, b""), (FILE, b"b")], {"file": [b"", b"b"], "size": ""}),
        ([(FILE.replace(b"a.jpg", b""), b""), (FIELD, b"1")], {"size": "1"}),
        ([(FIELD.replace(b"size", "größe".encode()), b"1")], {"größe": "1"}),
        ([(FIELD.replace(b'="size"', b"*=utf-8''%C3%A9"), b"1")], {"é": "1"}),
        ([(FIELD + TEXT_IN % b"ISO-8859-1", b"\xe9")], {"size": "é"}),
        ([(FIELD + b"Content-Type: application/json\r\n", b"1")] * 2, {"size": ["1", "1"]}),
        ([(FIELD + b"Content-Type: image/png\r\n", b"1")] * 2, {"size": [b"1", b"1"]}),
        ([(FIELD, b"a")] * PARTS_MAX, {"size": ["a"] * PARTS_MAX}),
    ],
)
def test_any_other_form_arrives_as_a_map(parts, payload):
    assert payload_of(form(*parts), FORM) == payload


@pytest.mark.parametrize(
    ("body", "kind", "why"),
    [
        (form(*[(FIELD, b"a")] * (PARTS_MAX + 1)), FORM, "more than 1000 parts"),
        (form((FILE, b"a"), (b"", b"b")), FORM, "a part has no name"),
        (form((FILE, b"a"), (FIELD, b"b"))[:-6], FORM, "closing boundary is missing"),
        (form((FIELD, b"\xff")), FORM, "'size' cannot be read as 'utf-8'"),
        (form((FIELD + TEXT_IN % b"punycode", b"a-")), FORM, "send text as UTF-8"),
        (form((FILE.replace(b"a.jpg", b""), b"")), FORM, "no file"),
        (form(), FORM, "no file"),
        (form((FILE, b"a"))[:-6], FORM, "closing boundary is missing"),
        (form((FILE, b"a")), "multipart/form-data", "no valid boundary"),
        (form((FILE * 200, b"a")), FORM, "no headers that end within"),
        (form((FILE + b"Content-Transfer-Encoding: base64\r\n", b"YQ==")), FORM, "as they are"),
        (b"size=640", "application/x-www-form-urlencoded", "not valid JSON: .* --app"),
        (b"\xff\xd8\xff", "", "not valid JSON: .* application/octet-stream"),
        (b"{", "application/ld+json", "not valid JSON"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_unsupported_upload_is_refused_with_the_fix(body, kind, why):
    with pytest.raises(Refusal, match=why):
        payload_of(body, kind)
