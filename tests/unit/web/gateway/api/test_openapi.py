"""The OpenAPI document has what generators of clients need."""

import json

import pytest

from balancer import task
from balancer.protocol.bodies.http_call import BINARY, FORM
from balancer.web.gateway.api.openapi import Description, Operation, openapi
from balancer.web.gateway.documentation import as_text
from balancer.worker.contract.descriptions import describe_handler

NUMBER = {"type": "number"}


def posts(handler, paths=("/",)):
    document = openapi("test", (Operation(path, "pool", handler) for path in paths), False)
    return [one["post"] for one in document["paths"].values()]


def published(schema):
    [post] = posts(Description(request=schema, answer=schema))
    assert post["requestBody"]["content"] == post["responses"]["200"]["content"]
    return post["requestBody"]["content"]["application/json"]["schema"]


def test_ids_differ_in_every_naming_style_and_a_function_keeps_its_name():
    paths = ["/", "/call", "/a-b", "/a_b", "/ab", "/files/*"]
    ids = [post["operationId"] for post in posts(Description(), paths)]
    assert ids == ["call_2", "call", "a_b_3", "a_b", "ab_2", "files_text"]


def test_titles_are_dropped_but_not_a_field_or_an_example_of_that_name():
    plain = {"properties": {"title": NUMBER}, "examples": [{"title": 1}]}
    titled = plain | {"title": "Book", "properties": {"title": NUMBER | {"title": "Title"}}}
    assert published({"prefixItems": [titled, titled]}) == {"prefixItems": [plain, plain]}


def test_an_array_has_items_at_any_depth():
    schema = published({"anyOf": [{"additionalProperties": {"type": "array"}}]})
    assert schema == {"anyOf": [{"additionalProperties": {"type": "array", "items": {}}}]}


def one_file(picture: bytes, width: int = 1): ...


def files(pictures: list[bytes]): ...


@task(validate=True)
def thumb(picture: bytes, width: int = 1): ...


@task(validate=True)
def scale(number: int, factor: int = 2): ...


@pytest.mark.parametrize(
    ("name", "media_type", "options", "query"),
    [
        ("one_file", BINARY, "-F file=@FILE", ""),
        ("files", FORM, "-F pictures=@FILE", ""),
        ("thumb", FORM, "-F picture=@FILE", "width."),
        ("scale", "application/json", """-d '{"number": 1}'""", "number, factor."),
    ],
)
def test_both_documents_show_the_body_and_query_of_the_signature(name, media_type, options, query):
    handler = Description(**json.loads(describe_handler(f"{__name__}:{name}"))[""])
    body = posts(handler)[0]["requestBody"]
    assert [*body["content"]] == [media_type]
    assert body["description"].partition(": ")[2] == query
    overview = as_text("URL", [Operation("/", "pool", handler)], False)
    assert overview.startswith(f"curl {options} URL/\n")
    assert body["description"] in overview
