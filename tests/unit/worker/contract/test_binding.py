"""The arguments of a handler are made from its request: whole, unpacked or validated."""

from dataclasses import dataclass
from functools import partial

import pytest

from balancer import BadRequest, task
from balancer.worker.contract.contract import Contract
from tests.support.web.direct_requests import Served, returning_arguments
from tests.unit.worker.contract.annotated import MODELS, PLAIN, taking


def called_with(function, request):
    return Contract(function, is_batch=False, has_chunks=False).taking_requests()(request)


def test_a_function_with_one_parameter_gets_the_whole_request():
    assert called_with(lambda request: request, {"a": 1}) == {"a": 1}


@pytest.mark.parametrize("items", [[5, 3], {"b": 3, "a": 5}])
def test_a_list_fills_several_parameters_by_position_and_a_map_by_name(items):
    assert called_with(lambda a, b: a - b, items) == 2


@pytest.mark.needs("pydantic")
def test_a_validated_function_gets_converted_arguments_from_a_map_or_a_lone_value():
    @task(validate=True)
    def repeat(text: str, times: int = 1):
        return text * times

    assert called_with(repeat, "ab") == "ab"
    assert called_with(repeat, {"text": "ab", "times": "2"}) == "abab"
    with pytest.raises(BadRequest, match="times"):
        called_with(repeat, {"text": "ab", "times": "many"})


@pytest.mark.parametrize(
    ("first", "value"),
    [
        ("a: str", "1"),
        ("a: bytes", "1"),
        ("a: 'int | None'", 1),
        ("a: float", 1),
        ("a: bool", True),
        ("a: list[dict]", [{}]),
    ],
)
@pytest.mark.needs("pydantic")
def test_only_a_task_opens_its_optional_parameters(first, value):
    source = f"def f({first}, folder='public'): return [a, folder]"
    opened, private = Served(f"@task\n{source}"), Served(source)
    assert opened.call({"a": 1, "folder": "secret"}) == [1, "secret"]
    assert opened.json({"a": value}, "folder=secret")[1] == "secret"
    for answer in (
        private.call({"a": 1, "folder": "secret"}),
        private.json(1, "folder=secret"),
        private.multipart([("a", "1"), ("folder", "secret")]),
    ):
        assert answer.startswith("400: ")
        assert "@task(unpack=True)" in answer


@pytest.mark.parametrize(
    ("parameters", "request_"),
    [
        ("a, b=0", {"a": 1}),
        ("a, *, b=0", {"a": 1, "b": 2}),
        ("a=0, b=0", {"b": 2}),
        ("a, **options", {"a": 1, "c": 2}),
        ("a: Any, b=0", {"a": 1, "b": 2}),
        ("a: 'Unknown', b=0", {"a": 1, "b": 2}),
    ],
)
def test_a_map_that_reads_in_two_ways_is_refused_and_each_fix_works(parameters, request_):
    refusal = returning_arguments(parameters).call(request_)
    assert refusal.startswith("400: the map could be the argument 'a', or the arguments by name")
    assert returning_arguments(parameters, "unpack=False").call(request_).startswith(f"[{request_}")
    unpacked = returning_arguments(parameters, "unpack=True")
    assert unpacked.call(request_) == unpacked.function(**request_)


@pytest.mark.parametrize(
    ("parameters", "request_"),
    [
        ("a", {"a": 1}),
        ("a, b=0", {"b": 2}),
        ("a, b=0", {"a": 1, "c": 2}),
        ("a=0, b=0", {}),
        ("a=0, **options", {"c": 2}),
        ("a: dict, b=0", {"a": 1, "b": 2}),
        ("a: Mapping[str, int] | str, b=0", {"a": 1, "b": 2}),
    ],
)
def test_any_other_map_arrives_whole(parameters, request_):
    served = returning_arguments(parameters)
    assert served.call(request_) == served.function(request_)


@pytest.mark.needs("pydantic")
@pytest.mark.parametrize(
    ("parameters", "request_", "expected"),
    [
        ("a: str", {"a": "x"}, "'x'"),
        ("a: str", {"b": "x"}, "400: there is no parameter 'b'; the parameters are: a"),
        ("a: str", {}, "400: no argument for 'a'"),
        ("a: str = 'x'", {}, "'x'"),
        ("a: list[str] | None", {"a": ["x"]}, "['x']"),
        ("a: list[str]", {"input": ["x"]}, "400: there is no parameter 'input'"),
        ("a: str | dict", {"a": "x"}, "{'a': 'x'}"),
        ("a: Options", {"a": {"size": 1}}, "{'size': 1}"),
        ("size: Options", {"size": 1}, "{'size': 1}"),
        ("a: Query", {"a": {"text": "x"}}, "Query(text='x', top_k=3)"),
        ("text: Query", {"text": "x"}, "Query(text='x', top_k=3)"),
        ("a: Search", {"a": {"b": 1}}, "Search(terms={'b': 1})"),
        ("a: Open", {"a": {}}, "Open(name='', a={})"),
    ],
)
@pytest.mark.parametrize("decorator", ["", "@task(validate=True)"])
def test_a_map_that_the_annotation_rules_out_goes_by_name(
    parameters, request_, expected, decorator
):
    served = taking(parameters, decorator, PLAIN + MODELS)
    assert served.send(request_) == served.json(request_)
    assert served.send(request_).startswith(expected)


def test_a_map_from_python_goes_by_name_too():
    assert taking("a: str").call({"a": "x"}) == "'x'"


@pytest.mark.needs("pydantic")
@pytest.mark.parametrize("decorator", ["", "@task"])
@pytest.mark.parametrize(
    ("first", "value"), [("Path", "x"), ("Mode", "keep"), ("tuple", [1]), ("Point", {"x": 1})]
)
def test_a_map_by_name_opens_no_optional_parameter_beside_a_converted_one(first, value, decorator):
    served = taking(f"a: {first}, folder='public'", decorator)
    assert served.json(value).endswith(", 'public'")
    for answer in served.json({"a": value, "folder": "x"}), served.json(value, "folder=x"):
        assert answer.startswith("400: ")
        assert "@task(unpack=True)" in answer


@dataclass
class Query:
    text: str = ""


def test_a_class_asks_for_the_whole_map_only_if_it_has_a_field_of_the_parameters_name():
    def with_field(text: Query, limit=10):
        return text

    def without_field(query: Query, limit=10): ...

    assert called_with(with_field, {"text": "tea"}) == {"text": "tea"}
    with pytest.raises(BadRequest, match="could be the argument 'query'"):
        called_with(without_field, {"query": {"text": "tea"}, "limit": 5})


@pytest.mark.parametrize("more", ["width=1", "*, width", "width=1, **options"])
def test_no_request_sets_an_argument_that_partial_has_fixed(more):
    source = f"@task\ndef export(name: str, folder='', {more}): return [width, folder]\n"
    served = Served(source + "f = functools.partial(export, folder='public')")
    assert served.json({"name": "a"}, "width=2")[1] == "public"
    assert served.call({"name": "a", "width": 2, "folder": "secret"}).startswith("400")
    assert served.json({"name": "a", "width": 2}, "folder=secret").startswith("400")
    assert "secret" not in served.call(["a", "secret", 2])


def test_a_partial_of_a_closed_task_stays_closed():
    @task(unpack=False)
    def export(model, name: str, folder="public"):
        return folder

    assert called_with(partial(export, 0), {"name": "a", "folder": "secret"}) == "public"
