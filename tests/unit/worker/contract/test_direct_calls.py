"""With status 200, a function has got what a direct call would give it.

With ``client.function`` or with the advised options there is no exception. Otherwise the only
exceptions are the rows of the manual's table "Differences from a direct call".
"""

import re
from functools import partial
from random import Random

import numpy
import pytest

from balancer.protocol.bodies.http_call import BINARY
from tests.support.processes import PROJECT
from tests.unit.worker.contract.drawn_calls import (
    Argument,
    Function,
    draw_arguments,
    draw_function,
    ways_over_http,
    ways_to_send,
)

pytestmark = pytest.mark.needs("pydantic")

PICTURE = b"\x89PNG\r\n"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(150))
def test_by_function_the_arguments_are_always_those_of_a_direct_call(seed):
    dice = Random(seed)
    function = draw_function(dice)
    served = function._replace(unpack=function.unpack or None).serve()
    given = draw_arguments(dice, function)
    for cut in range(len(given) + 1):
        arguments = [one.value for one in given[:cut]]
        keywords = {one.name: one.value for one in given[cut:]}
        assert served.call_exactly(*arguments, **keywords) == served.function(
            *arguments, **keywords
        )


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(150))
def test_with_the_advised_options_http_gives_those_arguments_or_a_400(seed):
    dice = Random(seed)
    function = draw_function(dice, annotated_share=1)._replace(unpack=True, validate=True)
    served, given = function.serve(), draw_arguments(dice, function)
    direct = served.function(*[one.value for one in given])
    for way in ways_over_http(given):
        answer = way.send(served)
        may_be_refused = way.kind == "upload"  # its argument has no name
        assert answer == direct or (may_be_refused and answer.startswith("400")), way[:3]


def test_the_advice_of_a_400_leads_to_the_right_value():
    texts = Argument("texts", "list[str]", "", ["a", "b"])
    function = Function([texts, Argument("upper", "bool", "True", False)], False, False)
    refusal = function.serve().json(texts.value, "upper=false")
    assert re.search(r"^400.*by name.*unpack=True", refusal)
    advised = function._replace(unpack=True, validate=True).serve()
    assert advised.json(texts.value, "upper=false").startswith("400")
    assert advised.json({"texts": texts.value}, "upper=false") == "[['a', 'b'], False]"


# --- the other ways -------------------------------------------------------------------------------


def is_unpacked(function):
    return function.unpack or sum(not one.default for one in function.parameters) > 1


def is_whole_request(function, way):
    first, *further = function.parameters
    asks_for_map = function.unpack is False or not further or first.annotation == "dict"
    is_whole = way.kind == "list" or (way.kind in ("map", "multipart", "url") and asks_for_map)
    return is_whole and not is_unpacked(function)


def is_sole_list_or_map(function, way):
    values = [one.value for one in way.in_body]
    is_sole = way.kind == "call" and len(values) == 1
    return is_sole and is_unpacked(function) and isinstance(values[0], list | tuple | dict)


def is_text_without_type(function, way):
    in_text = way.in_query + (way.in_body if way.kind in ("multipart", "url") else [])
    untyped = [one for one in in_text if not one.annotation and one.default in ("", "None")]
    return any(not isinstance(one.value, str | bytes) for one in untyped)


def is_upload_of_json(function, way):
    is_json = way.kind == "upload" and way.in_body[0].value == b"12"
    return is_json and way.in_body[0].annotation != "bytes"


EXCEPTIONS = {
    "whole request": is_whole_request,
    "sole list or map": is_sole_list_or_map,
    "text without a type": is_text_without_type,
    "upload of JSON": is_upload_of_json,
}


def answer_after_advice(function, way):
    """Return the function, with the options that a 400 has advised, and its answer."""
    answer = way.send(function.serve())
    if answer.startswith("400") and way.kind == "upload" and f"or to {BINARY}" in answer:
        return answer_after_advice(function, way._replace(send=partial(way.send, kind=BINARY)))
    if answer.startswith("400") and "unpack=True" in answer:
        assert not function.unpack, answer
        return answer_after_advice(function._replace(unpack=True), way)
    return function, answer


def check_all_ways(function, given):
    direct = function.serve().function(*[one.value for one in given])
    for way in ways_to_send(given):
        written, answer = answer_after_advice(function, way)
        if way.kind == "call" and len(given) > 1 and function.unpack is False:
            assert answer.startswith("400: the handler takes one value")
        elif not any(applies(written, way) for applies in EXCEPTIONS.values()):
            assert answer == direct, f"{written.source}\n{way[:3]}"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(150))
def test_a_drawn_function_gets_what_a_direct_call_gives_it(seed):
    dice = Random(seed)
    function = draw_function(dice)
    check_all_ways(function, draw_arguments(dice, function))


@pytest.mark.slow
@pytest.mark.parametrize(
    "parameters",
    [
        [("user", "", "", "ann"), ("folder", "", "", "tmp"), ("recursive", "", "False", False)],
        [("texts", "list[str]", "", ["A", "B"]), ("lower", "", "True", False)],
        [("values", "numpy.ndarray", "", numpy.ones(2)), ("weights", "", "None", numpy.ones(2))],
        [("prompt", "str", "", "summarise"), ("document", "bytes", "None", PICTURE)],
        [("picture", "bytes", "", PICTURE), ("width", "", "128", 50)],
        [("draft", "", "False", False), ("scan", "bytes", "None", PICTURE)],
        [("text", "str", "", "hello")],
    ],
    ids=lambda parameters: parameters[0][0],
)
@pytest.mark.parametrize("unpack", [None, True])
def test_a_usual_function_gets_what_a_direct_call_gives_it(parameters, unpack):
    given = [Argument(*one) for one in parameters]
    for validate in {False, any(one.annotation for one in given)}:
        check_all_ways(Function(given, unpack, validate), given)


def test_the_manual_has_a_row_for_each_exception():
    page = (PROJECT / "balancer/docs/reference/arguments.md").read_text(encoding="utf-8")
    section = page.partition("## Differences from a direct call")[2].partition("\n#")[0]
    assert re.findall(r"^\| \*(.+?)\* \|", section, re.MULTILINE) == [*EXCEPTIONS]
