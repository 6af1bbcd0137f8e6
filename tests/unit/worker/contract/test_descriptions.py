"""What a worker reports of its handler for the documents of the HTTP gateway."""

import json
import sys
from types import ModuleType

import pydantic
import pytest

from balancer.protocol.wire.size_limits import DESCRIPTIONS_BYTES_MAX
from balancer.web.gateway.api.openapi import Description
from balancer.worker.contract.descriptions import describe_handler

TEXT, INTEGER, BOOLEAN = {"type": "string"}, {"type": "integer"}, {"type": "boolean"}
OPTIONAL_INTEGER = {"anyOf": [INTEGER, {"type": "null"}]}
LIST_OF_TEXT = {"type": "array", "items": TEXT}
TYPED = Description(
    "Say what it does.",
    OPTIONAL_INTEGER,
    {"type": "object", "additionalProperties": {"type": "number"}},
)

SOURCE = '''
import functools
from abc import ABC
from dataclasses import dataclass, field
from typing import Literal, Optional, TypedDict

def typed(request: int | None) -> dict[str, float]:
    """Say what it does."""

def optional(request: Optional[int]) -> None: ...

def other(request: "Picture") -> "list[numpy.typing.NDArray[int]]": ...

def invalid(request: "1 / 0") -> int: ...

class Model:
    """A model."""
    def batch(self, requests: list[str]) -> list[bool]: ...

class Callable(ABC):
    def __call__(this, request: bool): ...

class Methods:
    """Several routes."""
    def count(self, request: str) -> int:
        """Count."""

async def chunks(request: int) -> "AsyncGenerator[str, None]":
    while request:
        yield "chunk"

def list_of_chunks(request: int) -> list[str]:
    def chunks():
        yield "chunk"
    return [*chunks()]

class Options(TypedDict, total=False):
    mode: Literal["fast", "exact"]

@dataclass
class Size:
    width: int
    tags: list[str] = field(default_factory=list)

def records(request: Options) -> Size: ...

@dataclass
class Tree:
    children: "list[Tree]"

def recursive(request: Tree) -> Tree: ...

def scale(factor: float, request: int) -> str:
    """Scale."""

alias = typed
cached = functools.cache(typed)
doubled = functools.partial(scale, 2.0)
model = Model()

@dataclass
class Login:
    password: str = "secret"
    def __call__(self, request: bool): ...

login = Login()
'''


@pytest.fixture(params=["", "from __future__ import annotations\n"], ids=["types", "texts"])
def module(request, monkeypatch):
    monkeypatch.setitem(sys.modules, "described", module := ModuleType("described"))
    exec(request.param + SOURCE, vars(module))
    return module


def described(attribute, method=""):
    found = json.loads(describe_handler(f"described:{attribute}"))[method]
    return Description(**found)._replace(names=())


@pytest.mark.parametrize(
    ("attribute", "expected"),
    [
        ("typed", TYPED),
        ("alias", TYPED),
        ("cached", TYPED),
        ("optional", Description("", OPTIONAL_INTEGER, {"type": "null"})),
        ("other", Description("", {}, {"type": "array", "items": {}})),
        ("invalid", Description("", {}, INTEGER)),
        ("Model", Description("A model.", TEXT, BOOLEAN)),
        ("model", Description("A model.", TEXT, BOOLEAN)),
        ("Callable", Description("", BOOLEAN, {})),
        ("Login", Description("", BOOLEAN, {})),
        ("login", Description("", BOOLEAN, {})),
        ("Methods", Description("Several routes.")),
        ("chunks", Description("", INTEGER, LIST_OF_TEXT, has_chunks=True)),
        ("list_of_chunks", Description("", INTEGER, LIST_OF_TEXT)),
        ("doubled", Description("Scale.", INTEGER, TEXT)),
    ],
)
def test_a_handler_is_described(module, attribute, expected):
    assert described(attribute) == expected


def test_each_method_has_its_own_description(module):
    assert described("Methods", "count") == Description("Count.", TEXT, INTEGER)


def test_typed_dicts_and_dataclasses_have_their_fields(module):
    _, request, answer, *_ = described("records")
    mode, size = {"mode": {"enum": ["fast", "exact"]}}, {"width": INTEGER, "tags": LIST_OF_TEXT}
    assert request == {"type": "object", "properties": mode, "required": []}
    assert answer == {"type": "object", "properties": size, "required": ["width"]}


def test_a_pydantic_model_has_its_fields(module):
    model = pydantic.create_model("Label", name=str, rank=(int, 1))
    module.typed.__annotations__["return"] = model
    assert described("typed").answer == model.model_json_schema()


def test_the_schema_of_a_recursive_type_has_a_limited_depth(module):
    _, request, schema, *_ = described("recursive")
    assert request["properties"]["children"]["items"] == {}
    for _ in range(3):
        schema = schema["properties"]["children"]["items"]
    assert schema == {"type": "object"}


def test_a_description_that_is_too_long_for_a_report_is_shortened(module):
    module.typed.__doc__ = "Summary.\n" + "x" * DESCRIPTIONS_BYTES_MAX
    assert described("typed") == Description("Summary.")


def test_a_handler_that_cannot_be_inspected_has_no_description(module):
    module.typed.__wrapped__ = module.typed
    assert describe_handler("described:typed") == "{}"
