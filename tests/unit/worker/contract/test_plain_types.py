"""No annotation keeps a worker from loading, or from describing its function."""

import pytest

from tests.support.web.direct_requests import Served
from tests.unit.worker.contract.annotated import PLAIN

ODD_CLASSES = """
from unittest.mock import MagicMock
class Empty(enum.Enum): ...
@dataclass
class Broken:
    size: '1 / 0'
    shape: [int]
type Growing[T] = list[Growing[list[T]]]
Numbers = TypeVar("Numbers", int, float)
"""
ODD_ANNOTATIONS = [
    *("5", "...", "None", "'the size'", "[int]", "(int, str)", "{'a': int}", "len", "'1 / 0'"),
    *(
        "lambda: 1",
        "MagicMock()",
        "enum",
        "enum.Missing",
        "int | 'Point'",
        "Reader",
        "Empty",
        "Broken",
    ),
    *("Callable[[int], str]", "type[Point]", "Self", "Never", "LiteralString", "Final[int]"),
    *("Literal[[1]]", "Literal", "Annotated[int, []]", "Union", "Optional", "Annotated"),
    *("dict[str]", "list[int, str]", "list[[int]]", "list[5]", "tuple[()]", "Dict", "Required"),
    *("tuple[int, *tuple[str, ...]]", "Growing[int]", "Numbers", "ParamSpec('P')"),
    *("InitVar[int]", "Unknown.Inner[int] | None", "TypedDict", "Box", "list[Union]", "enum.Enum"),
]


@pytest.mark.needs("pydantic")
@pytest.mark.parametrize("odd", ODD_ANNOTATIONS)
def test_a_function_with_an_odd_annotation_is_served(odd):
    function = f"def f(a: int, b: {odd} = None) -> {odd}: return [a, {{'b': 1}}]"
    served = Served(f"{PLAIN}{ODD_CLASSES}@task\n{function}")
    served.handler.prepare(has_short_limit=True, serves_http=True)
    assert served.description["names"] == ["a", "b"]
    assert served.call(1) == served.json({"a": 1}) == served.words("1") == [1, {"b": 1}]
    for answer in served.json({"a": 1, "b": [2]}), served.url_encoded({"a": 1, "b": 2}):
        assert answer == [1, {"b": 1}] or answer.startswith("400: b")


@pytest.mark.needs("pydantic")
def test_a_rule_that_pydantic_cannot_use_leaves_the_type_checked(capfd):
    source = "def f(user: Annotated[str, Field(pattern='(?!admin)')]): return user"
    served = Served(f"from pydantic import Field\n{source}")
    assert served.json("ann") == "ann"
    assert served.json([1]).startswith("400: user")
    assert "'user'" in capfd.readouterr().err


def test_a_union_that_is_its_own_member_is_loaded_and_serves_python():
    served = Served("type Endless = Endless | int\ndef f(a: Endless) -> Endless: return a")
    assert served.call(1) == 1
    assert served.send("x").startswith("400: a")
