"""A pydantic model keeps its bytes and dates beside fields that only pydantic can convert."""

from collections import deque
from collections.abc import Iterable
from datetime import datetime
from enum import Enum
from fractions import Fraction
from ipaddress import IPv4Address
from pathlib import Path
from typing import Annotated, Any
from uuid import UUID

import numpy
import pytest
from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    HttpUrl,
    PlainSerializer,
    RootModel,
    SecretStr,
    computed_field,
    create_model,
    model_serializer,
)

from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.values.unsendable import Unsendable

URL, IP, PNG, AT = "http://shop.example/a", "10.0.0.1", b"\x89PNG", datetime(2024, 5, 17)
FIELDS = {"url": URL, "content": PNG, "at": AT}
Shown = Annotated[SecretStr, PlainSerializer(SecretStr.get_secret_value, when_used="json")]


class Download(BaseModel):
    url: HttpUrl
    content: bytes
    at: datetime


class Color(Enum):
    red = 1


class Base(BaseModel):
    model_config = ConfigDict(arbitrary_types_allowed=True)


def sent(value):
    return unpack_value(pack_value(value))


@pytest.mark.parametrize("content", [PNG, b"text"])
@pytest.mark.parametrize(
    ("kind", "value", "arrives"),
    [
        (IPv4Address, IP, IP),
        (SecretStr, "a", "**********"),
        (Shown, "a", "a"),
        (Annotated[range, PlainSerializer(len, when_used="json")], range(3), 3),
        (Path, "a", Path("a")),
        (UUID, UUID(int=1), UUID(int=1)),
        (Color, 1, Color.red),
        (Any, Fraction(1, 3), "1/3"),
        (Download, FIELDS, FIELDS),
        (list[Download | None], [None, FIELDS, None, FIELDS], [None, FIELDS, None, FIELDS]),
        (tuple[bytes, Shown, datetime], (b"b", "a", AT), (b"b", "a", AT)),
        (deque[Download], [FIELDS], deque([FIELDS])),
        (set[HttpUrl], [URL], [URL]),
        (dict[int, Download], {1: FIELDS}, {1: FIELDS}),
        (dict[IPv4Address, bytes], {IP: PNG}, {IP: PNG}),
        (dict[IPv4Address, Download], {IP: FIELDS}, {IP: FIELDS}),
        (RootModel[list[Download]], [FIELDS], [FIELDS]),
    ],
)
def test_each_field_arrives_as_it_would_alone(kind, value, arrives, content):
    model = create_model("Model", __base__=(Download, Base), other=(kind, ...))
    fields = FIELDS | {"content": content}
    assert sent(model(**fields, other=value)) == fields | {"other": arrives}


def test_the_items_of_an_iterable_arrive():
    assert sent(create_model("Model", items=Iterable[int])(items=[1, 2])) == {"items": [1, 2]}


def test_an_array_stays_an_array():
    model = create_model("Model", __base__=Base, url=(HttpUrl, ...), row=(numpy.ndarray, ...))
    assert sent(model(url=URL, row=numpy.arange(3, dtype="int8")))["row"].dtype == "int8"


def test_aliases_and_computed_and_excluded_fields_are_those_of_model_dump():
    class Aliased(Download):
        model_config = ConfigDict(serialize_by_alias=True)
        api_key: Shown = Field(alias="apiKey")
        hidden: int = Field(1, exclude=True)

        @computed_field
        def again(self) -> HttpUrl:
            return self.url

    assert sent(Aliased(**FIELDS, apiKey="a")) == FIELDS | {"apiKey": "a", "again": URL}


@pytest.mark.parametrize("content", [PNG, b"text"])
def test_a_serializer_may_rearrange_the_fields(content):
    class Plain(Download):
        @model_serializer
        def write(self):
            return {"items": [self.content, self.url, self.at]}

    class Wrapped(Download):
        @model_serializer(mode="wrap")
        def write(self, handler):
            return {"data": handler(self)}

    fields = FIELDS | {"content": content}
    assert sent(Plain(**fields)) == {"items": [content, URL, AT]}
    assert sent(Wrapped(**fields)) == {"data": fields}


def test_a_model_whose_dump_fails_is_sent_as_json():
    point = create_model("Point", __config__=ConfigDict(frozen=True), x=(int, ...))
    model = create_model("Model", points=(set[point], ...))
    assert sent(model(points=[{"x": 1}])) == {"points": [{"x": 1}]}


def test_the_error_names_the_field_that_pydantic_cannot_convert_either():
    model = create_model("Model", __base__=Download, other=(Any, ...))
    with pytest.raises(Unsendable, match=r"^at other: an object of type object"):
        pack_value(model(**FIELDS, other=object()))
