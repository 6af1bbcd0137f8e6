"""An alias works like its type."""

import json
import sys
from types import ModuleType

import pydantic
import pytest

from balancer import task
from balancer.errors.handler import BadRequest
from balancer.worker.contract.contract import Contract
from balancer.worker.contract.descriptions import describe_handler
from balancer.worker.loading.handler_import import UnknownHandler

TOP = """
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Literal, NotRequired, TypedDict
from pydantic import BeforeValidator, Field
from balancer import task
"""
ALIASES = """
class Page[T](pydantic.BaseModel):
    item: T

type Id = int
type Ids = list[Id]
type File = bytes
type Quoted = list["Id"]
type Mode = Literal[1, 2]
type Positive = Annotated[int, Field(gt=0)]
type Split = Annotated[list[int], BeforeValidator(str.split)]
type Same[T] = T
type Maybe[T] = T | None
type Many[T] = list[T]
type Swapped[V, K] = dict[K, V]
type Row[*Ts] = tuple[*Ts]
type Pages[T] = Many[Page[T]]
type Tree = int | list[Tree]
type Endless = Endless | int
type Missing = Sequence[int]
type Broken = 1 / 0
"""
HANDLERS = """
@dataclass
class Record:
    field: HINT
class Query(TypedDict):
    field: NotRequired[HINT]

def whole(request: HINT) -> HINT: ...
def several(first: HINT, second: HINT | None): ...
def fields(record: Record, query: Query): ...
def answers(request) -> Record | Query: ...
def chunks(request) -> Iterator[HINT]: yield
@task(validate=True)
def checked(first: HINT, second: int = 1): ...
class Batch:
    def batch(self, requests: Many[HINT]) -> Many[HINT]: ...
class CheckedBatch:
    @task(validate=True)
    def batch(self, requests: Many[HINT]): ...
"""


@pytest.fixture
def load(monkeypatch):
    def load(source):
        module = ModuleType("aliased")
        module.pydantic = pydantic
        monkeypatch.setitem(sys.modules, "aliased", module)
        exec(TOP + ALIASES + source, vars(module))
        return module

    return load


def checking(function, *, is_batch=False):
    return Contract(task(validate=True)(function), is_batch=is_batch, has_chunks=False).item_from


def described(*names):
    texts = [describe_handler(f"aliased:{name}") for name in names]
    return [json.loads(text, object_hook=without_title)[""] for text in texts]


def without_title(schema):
    """pydantic gives no title to a field that has an alias. The OpenAPI document drops them all."""
    return {key: one for key, one in schema.items() if key != "title"}


@pytest.mark.parametrize(
    ("alias", "plain"),
    [
        ("Ids", "list[int]"),
        ("File", "bytes"),
        ("list[File]", "list[bytes]"),
        ("Quoted", "list[int]"),
        ("Mode", "Literal[1, 2]"),
        ("Positive", "Annotated[int, Field(gt=0)]"),
        ("Annotated[Id, Field(gt=0)]", "Annotated[int, Field(gt=0)]"),
        ("Split", "Annotated[list[int], BeforeValidator(str.split)]"),
        ("Same[File]", "bytes"),
        ("Maybe[Ids] | float", "list[int] | None | float"),
        ("Many[Many[Id]]", "list[list[int]]"),
        ("Swapped[int, str]", "dict[str, int]"),
        ("Row[int, Id]", "tuple[int, int]"),
        ("Pages[int]", "list[Page[int]]"),
    ],
)
def test_a_handler_is_described_as_with_the_type_itself(load, alias, plain):
    names = ["whole", "several", "answers", "chunks", "checked", "Batch", "CheckedBatch"]
    # pydantic reads the fields of a request itself. It nests the unions, and cannot fill in *Ts.
    names += [] if alias.startswith(("Maybe", "Row")) else ["fields"]
    load(HANDLERS.replace("Many", "list").replace("HINT", plain))
    wanted = described(*names)
    load(HANDLERS.replace("HINT", alias))
    assert described(*names) == wanted


def test_a_batch_validates_the_items_of_its_alias(load):
    validate = checking(load("def batch(requests: Pages[Positive]): ...").batch, is_batch=True)
    assert validate({"item": "7"}).item == 7
    with pytest.raises(BadRequest, match="greater than 0"):
        validate({"item": 0})


def test_an_alias_inside_itself_is_shown_as_any_value_and_still_checked(load):
    walk = load("def walk(tree: Tree, depth=1): ...").walk
    inner = described("walk")[0]["request"]["anyOf"][1]["items"]
    assert inner == {"anyOf": [{"type": "integer"}, {"type": "array", "items": {}}]}
    validate = checking(walk)
    assert validate([[["1"]]]) == [[[1]]]
    with pytest.raises(BadRequest):
        validate([[["one"]]])


@pytest.mark.parametrize("alias", ["Broken", "Endless", "Missing"])
def test_an_unusable_alias_does_not_hide_the_rest(load, alias):
    load(f"def find(items: list[{alias}], limit: Id): ...")
    [find] = described("find")
    assert find["request"]["properties"]["items"]["type"] == "array"
    assert find["request"]["properties"]["limit"] == {"type": "integer"}


def test_validation_refuses_an_undefined_name_in_an_alias_until_it_is_imported(load):
    source = "def find(ids: Missing): ..."
    with pytest.raises(UnknownHandler, match=r"'Sequence' is not defined.*import the names"):
        checking(load(source).find)
    find = load(f"from collections.abc import Sequence\n{source}").find
    assert checking(find)(["7"]) == [7]


def test_an_alias_without_arguments_takes_its_defaults(load):
    load("type Ints[T = int] = list[T]\ndef a(ids: Ints): ...\ndef b(ids: list[int]): ...")
    with_alias, plain = described("a", "b")
    assert with_alias["request"] == plain["request"]
    assert plain["request"]["items"] == {"type": "integer"}


@pytest.mark.parametrize(
    "parameter", ['T = "Item"', 'T = Maybe["Item"]', 'T: "Item"', 'T: ("Item", bytes)']
)
def test_validation_finds_a_quoted_name_in_a_type_parameter(load, parameter):
    module = load(
        f"type Items[{parameter}] = list[T]\n"
        "@dataclass\nclass Item:\n    size: int\n"
        "def find(items: Items): ..."
    )
    validate = checking(module.find)
    assert validate([{"size": "7"}]) == [module.Item(7)]
