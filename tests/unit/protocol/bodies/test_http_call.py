"""The type of a body decides whether the handler gets JSON, a file or the parts of a form."""

import pytest

from balancer import BadRequest
from balancer.protocol.bodies.multipart import multipart_parts
from balancer.protocol.bodies.parts import PARTS_MAX, BadBody
from tests.unit.protocol.bodies.uploading import (
    FIELD,
    FILE,
    FORM,
    PICTURE,
    TEXT_IN,
    form,
    payload_of,
)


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
        # This header names a boundary that the body lacks.
        (form((FILE, b"a")), "multipart/form-data; boundary*=b; boundary*0=b", "valid multipart"),
        (form((FILE.replace(b"filename", b"filename*" + b"1" * 5000), b"a")), FORM, "an invalid"),
        (form((FILE * 200, b"a")), FORM, "the headers of a part do not end within"),
        (form((FILE + b"Content-Transfer-Encoding: base64\r\n", b"YQ==")), FORM, "as they are"),
        (b"\xff\xd8\xff", "", "not valid JSON: .* application/octet-stream"),
        (b'["\\ud800"]', "application/json", "not valid JSON: .*surrogates"),
        (b"[NaN]", "application/json", "does not allow NaN"),
        (b"{", "application/ld+json", "not valid JSON"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_unsupported_upload_is_refused_with_the_fix(body, kind, why):
    with pytest.raises(BadRequest, match=why):
        payload_of(body, kind)


def test_many_quoted_semicolons_are_refused_before_they_are_parsed():
    def read(parameter, filename):
        head = b'--b\r\nContent-Disposition: form-data; name=a; filename="%b"\r\n\r\n' % filename
        content_type = b'multipart/form-data; boundary=b; x="%b"' % parameter
        return multipart_parts(memoryview(head + b"text\r\n--b--"), content_type)

    assert read(b";" * 900, b";" * 255)[0].filename == ";" * 255
    with pytest.raises(BadBody, match="Content-Type has more than 1024 bytes"):
        read(b";" * 30_000, b"a")
    with pytest.raises(BadBody, match="more than 300 semicolons"):
        read(b"", b";" * 8000)
