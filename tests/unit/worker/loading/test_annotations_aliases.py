"""An alias works like its type. The sources are strings, because Python 3.11 cannot parse them."""

import json
import sys
from types import ModuleType

import pydantic
import pytest

from balancer.errors.handler import BadRequest
from balancer.worker.loading.descriptions import describe_handler
from balancer.worker.loading.handler_import import UnknownHandler
from balancer.worker.loading.validation import argument_validator, request_validator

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


def described(*names):
    return [json.loads(describe_handler(f"aliased:{name}"))[""] for name in names]


if sys.version_info >= (3, 12):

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
        names = ("whole", "several", "fields", "chunks", "checked", "Batch", "CheckedBatch")
        load(HANDLERS.replace("Many", "list").replace("HINT", plain))
        wanted = described(*names)
        load(HANDLERS.replace("HINT", alias))
        assert described(*names) == wanted

    def test_a_batch_validates_the_items_of_its_alias(load):
        validate = request_validator(load("def batch(requests: Pages[Positive]): ...").batch)
        assert validate({"item": "7"}).item == 7
        with pytest.raises(BadRequest, match="greater than 0"):
            validate({"item": 0})

    def test_an_alias_inside_itself_is_shown_as_any_value_and_still_checked(load):
        walk = load("def walk(tree: Tree, depth=1): ...").walk
        assert described("walk")[0]["request"]["anyOf"][1] == {"type": "array", "items": {}}
        validate = argument_validator(walk, unpacks=True)
        assert validate([[["1"]]])[0] == ([[[1]]],)
        with pytest.raises(BadRequest):
            validate([[["one"]]])

    @pytest.mark.parametrize("alias", ["Broken", "Endless", "Missing"])
    def test_an_unusable_alias_does_not_hide_the_rest(load, alias):
        load(f"def find(items: list[{alias}], limit: Id): ...")
        [find] = described("find")
        assert find["request"]["properties"]["items"]["type"] == "array"
        assert find["signature"]["text_types"]["limit"] == "int"

    def test_validation_refuses_an_undefined_name_in_an_alias_until_it_is_imported(load):
        source = "def find(ids: Missing): ..."
        with pytest.raises(UnknownHandler, match=r"'Sequence' is not defined.*import the names"):
            argument_validator(load(source).find, unpacks=True)
        find = load(f"from collections.abc import Sequence\n{source}").find
        assert argument_validator(find, unpacks=True)(["7"])[0] == ([7],)


if sys.version_info >= (3, 13):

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
        validate = argument_validator(module.find, unpacks=True)
        assert validate([{"size": "7"}])[0] == ([module.Item(7)],)
