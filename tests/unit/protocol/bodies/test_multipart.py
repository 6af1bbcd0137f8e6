"""The only file of a form arrives as bytes, and any other form as a map."""

import pytest

from balancer.protocol.bodies.parts import PARTS_MAX
from tests.unit.protocol.bodies.uploading import (
    FIELD,
    FILE,
    FORM,
    PICTURE,
    TEXT_IN,
    form,
    payload_of,
)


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
