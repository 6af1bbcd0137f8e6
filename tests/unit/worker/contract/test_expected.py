"""A value from outside Python fits its annotation, is converted, or gets a 400."""

import subprocess
import sys

import pytest

from tests.support.processes import PROJECT
from tests.support.web.direct_requests import Served
from tests.unit.worker.contract.annotated import MODELS, PLAIN, taking

needs_pydantic = pytest.mark.needs("pydantic")


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        ("float", 5),
        ("list[float]", [5, 0.5]),
        ("Iterable[int]", [1, 2]),
        ("Sequence[str]", ["a"]),
        ("Mapping[str, int | None]", {"a": None}),
        ("Options", {"size": 1, "other": 2}),
        ("int = None", None),
        ("int | str", "5"),
        ("Literal['a', 1]", 1),
        ("Id", 5),
        ("Annotated[int, 'pixels']", 5),
        ("Tree", [1, [2, []]]),
        ("Unknown", {"any": ["thing"]}),
        ("list[Unknown]", [1, "a"]),
        ("object", [1]),
    ],
)
def test_a_value_that_fits_is_not_touched_and_needs_no_converter(annotation, value, monkeypatch):
    monkeypatch.setattr("balancer.worker.contract.expected.Expected.converter", None)
    served = taking(f"a: {annotation}")
    assert served.send(value) == served.json(value) == repr(value)


@needs_pydantic
@pytest.mark.parametrize(
    ("annotation", "value", "converted", "wrong"),
    [
        ("int", "5", "5", 1.5),
        ("bool", "false", "False", 2),
        ("Mode", "keep", "<Mode.KEEP: 'keep'>", "KEEP"),
        ("Level", 2, "<Level.HIGH: 2>", 3),
        ("Decimal", "1.10", "Decimal('1.10')", "much"),
        ("date | None", "2024-05-17", "datetime.date(2024, 5, 17)", "May"),
        ("Path", "a/b", "PosixPath('a/b')", 5),
        ("tuple[int, str]", [1, "a"], "(1, 'a')", [1]),
        ("tuple[int, ...]", [1, "2"], "(1, 2)", "12"),
        ("set[int]", [1, 1], "{1}", [[1]]),
        ("deque[int]", [1], "deque([1])", 1),
        ("Iterable[int]", ["1"], "[1]", "12"),
        ("Sequence[str]", ["a"], "['a']", "ab"),
        ("list[dict[int, str]]", [{"1": "a"}], "[{1: 'a'}]", [{"a": "a"}]),
        ("Options", {"size": "1", "other": 2}, "{'size': 1, 'other': 2}", {"note": "a"}),
        ("Pair", [1, "2"], "Pair(left=1, right=2)", [1]),
        ("Pair", {"left": 1, "right": 2}, "Pair(left=1, right=2)", {"left": 1}),
        ("Point", {"x": "1"}, "Point(x=1, y=0)", {"y": 1}),
        ("list[Point]", [{"x": 1}], "[Point(x=1, y=0)]", [1]),
        ("Box[Mode]", {"item": "keep"}, "Box(item=<Mode.KEEP: 'keep'>)", {"item": 1}),
        (
            "Loose",
            {"day": "2024-05-17", "frame": [1]},
            "Loose(day=datetime.date(2024, 5, 17), frame=[1])",
            {"day": "May", "frame": [1]},
        ),
        ("Tree", [["1"]], "[[1]]", [["one"]]),
        ("Days", [["2024-05-17"]], "[[datetime.date(2024, 5, 17)]]", [[None]]),
        ("Query", {"text": "a", "topK": "5"}, "Query(text='a', top_k=5)", {"text": 1}),
        ("Page[int]", {"items": ["1"]}, "Page[int](items=[1])", {"items": ["a"]}),
        ("Price", {"cents": 2}, "Price(cents=200)", 2),
        ("RootModel[list[int]]", ["1"], "RootModel[list[int]](root=[1])", ["a"]),
        ("PositiveInt", 1, "1", 0),
        ("list[Annotated[str, Field(max_length=1)]]", ["a"], "['a']", ["ab"]),
    ],
)
def test_any_other_value_is_converted_or_refused(annotation, value, converted, wrong):
    served = taking(f"a: {annotation}", classes=PLAIN + MODELS)
    assert served.send(value) == served.json(value) == served.json({"a": value}) == converted
    for answer in served.send(wrong), served.json(wrong):
        assert answer.startswith("400: a")
        assert "; a takes " in answer


@needs_pydantic
@pytest.mark.needs("numpy")
def test_an_array_counts_as_no_annotation_also_in_a_field():
    classes = f"{PLAIN}import numpy\n@dataclass\nclass Scan:\n mode: Mode\n dots: numpy.ndarray"
    served = taking("scan: Scan, mask: numpy.typing.NDArray[numpy.bool]", classes=classes)
    answer = served.json([{"mode": "keep", "dots": [1]}, [True]])
    assert answer == "Scan(mode=<Mode.KEEP: 'keep'>, dots=[1]), [True]"
    assert served.json([{"mode": "drop", "dots": [1]}, [True]]).startswith("400: scan.mode: ")


@needs_pydantic
@pytest.mark.parametrize(
    ("parameters", "value", "expected"),
    [
        ("a: str, *more: int", ["1", "2", 3], "'1', (2, 3)"),
        ("a: str, *more: int", ["1", 2, "x"], "400: more: "),
        ("a: str, **more: int", {"a": "1", "b": "2"}, "'1', {'b': 2}"),
        ("a: str, **more: int", {"a": "1", "b": "x"}, "400: more: "),
        ("a: str, /, **more: int", {"a": "1", "more": "2"}, "'1', {'more': 2}"),
        ("*items: str, **more: int", {"items": "2"}, "(), {'items': 2}"),
        ("a: str, *, b: Mode", ["1", "keep"], "'1', <Mode.KEEP: 'keep'>"),
        ("a: Path = 'out', b: int = 0, /", {"b": "1"}, "'out', 1"),
    ],
)
def test_each_kind_of_parameter_is_converted(parameters, value, expected):
    assert taking(parameters, "@task(unpack=True)").json(value).startswith(expected)


@needs_pydantic
def test_each_item_of_a_batch_is_converted():
    batch = "class f:\n def batch(self, points: list[Point]): return [*map(repr, points)]"
    served = Served(PLAIN + batch)
    assert served.send({"x": "1"}) == served.url_encoded({"x": 1}) == "Point(x=1, y=0)"
    assert served.send({"x": "a"}).startswith("400: request.x: ")


@pytest.mark.parametrize(("annotation", "value"), [("int", "a"), ("Mode", "keep"), ("Point", {})])
def test_nothing_is_converted_for_a_python_caller_or_with_validate_false(annotation, value):
    assert taking(f"a: {annotation}").call(value) == repr(value)
    assert taking(f"a: {annotation}", "@task(validate=False)").json(value) == repr(value)


@pytest.mark.parametrize("value", [{"a": "x"}, {"b": "x"}])
def test_a_false_annotation_gets_its_map_with_both_options_off(value):
    assert taking("a: str", "@task(validate=False, unpack=False)").json(value) == repr(value)


def test_behind_a_decorator_that_changes_the_argument_annotations_say_nothing():
    inner = "def inner(size: int): return size\n@functools.wraps(inner)\n"
    served = Served(inner + "def f(request): return inner(len(request))")
    assert served.json("abc") == served.json({"size": 1, "b": 2, "c": 3}) == 3


@needs_pydantic
def test_behind_a_decorator_that_passes_the_argument_on_it_is_converted():
    served = taking(
        "a: Mode", "from tests.support.handlers.validated import passing_on\n@passing_on"
    )
    assert served.json("keep") == served.json({"a": "keep"}) == "<Mode.KEEP: 'keep'>"


@needs_pydantic
@pytest.mark.parametrize(
    ("annotation", "value", "end"),
    [
        ("str", 5, "a takes str, and got 5"),
        ("list[str]", "x", "a takes list[str], and got 'x'"),
        ("list[Point] | None", True, "a takes list[Point] | None, and got True"),
        ("int", "x" * 100_000, "a takes int, and got a text of 100000 characters"),
        ("int", b"x" * 100_000, "a takes int, and got 100000 bytes"),
        ("list[int]", ["x" * 1000] * 500, "a takes list[int], and got a list of 500 items"),
        ("dict[str, int]", {"x" * 100_000: "x"}, "a takes dict[str, int], and got a map of 1 key"),
        ("Point", {"x": "x" * 100_000}, "a takes Point, and got a map of 1 key"),
        ("Mode", "x" * 100_000, "a takes Mode, and got a text of 100000 characters"),
    ],
    ids=lambda one: repr(one)[:20],
)
@pytest.mark.parametrize("decorator", ["", "@task(validate=True)"])
def test_a_400_names_the_parameter_what_it_takes_and_what_it_got(annotation, value, end, decorator):
    answer = taking(f"a: {annotation}", decorator).send(value)
    assert answer.startswith("400: a")
    assert answer.endswith(end)
    assert len(answer) < 400


def test_a_value_that_is_nested_too_deeply_gets_a_400():
    assert (
        taking("a: Tree").post(b"[" * 900 + b"]" * 900) == "400: a: the value is nested too deeply"
    )


WITHOUT_PYDANTIC = """
import sys
sys.modules["pydantic"] = sys.modules["pydantic_core"] = None
from tests.unit.worker.contract.annotated import taking
served = taking("a: list[float], b: Mode = None", "@task")
served.handler.prepare(has_short_limit=True, serves_http=True)
print(served.json([1]))
print(served.url_encoded({"a": 2}))
print(served.json({"a": [], "b": "keep"}))
print(served.description["names"])
"""


@pytest.mark.slow
def test_without_pydantic_only_a_value_that_does_not_fit_is_refused():
    command = [sys.executable, "-c", WITHOUT_PYDANTIC]
    lines = subprocess.check_output(command, cwd=PROJECT, text=True).splitlines()
    assert lines[:2] == ["[1], None", "[2.0], None"]
    assert lines[2].startswith("400: b takes Mode, and got 'keep'; ")
    assert "the extra 'validate'" in lines[2]
    assert lines[3] == "['a', 'b']"
