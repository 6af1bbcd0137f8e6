"""Random functions get the arguments of a direct call, in whichever way those are sent."""

from random import Random
from typing import Any, NamedTuple
from urllib.parse import urlencode

import pytest

from tests.support.web.direct_requests import returning_arguments

pytestmark = pytest.mark.needs("pydantic")

VALUES = {
    "int": [0, -7, 2**63],
    "float": [0.0, -1.5, 1e300],
    "bool": [True, False],
    "str": ["", "007", "false", "a&b=c+d %41", "猫\r\n", '{"a": 1}'],
    "bytes": [b"\xff\x00&", b"12", b'"a"'],
}
WRONG_TEXTS = {"int": ["1.5", "ten"], "float": ["1,5", "on"], "bool": ["2", "maybe"]}
WORDS = {True: ["true", "True", "on", "1"], False: ["false", "False", "off", "0"]}
SHAPES = ["{}", "{}", "{} | None", "Optional[{}]", "list[{}]", "list[{}] | None"]


class Parameter(NamedTuple):
    name: str
    kind: str
    is_required: bool
    value: Any
    source: str


def draw_parameter(dice, name, is_required):
    kind, shape = dice.choice([*VALUES]), dice.choice(SHAPES)
    values = dice.choices(VALUES[kind], k=dice.randint(1, 3))
    annotation = dice.choice([str, repr])(shape.format(kind))
    source = f"{name}: {annotation}" + ("" if is_required else " = None")
    return Parameter(name, kind, is_required, values if "list" in shape else values[0], source)


def draw_function(dice):
    names = dice.sample(["alpha", "beta", "größe", "request", "file"], dice.randint(1, 5))
    required = dice.randint(0, len(names))
    parameters = [draw_parameter(dice, name, n < required) for n, name in enumerate(names)]
    sources = [one.source for one in parameters]
    if dice.random() < 0.3:
        sources.insert(dice.randrange(len(names)), "*")
    validate = dice.choice([True, False, None])
    served = returning_arguments(", ".join(sources), f"unpack=True, validate={validate}")
    served.validates = validate
    return served, parameters


def by_name(parameters):
    return {one.name: one.value for one in parameters}


def parts_of(dice, parameters):
    def written(item):
        if type(item) is bool:
            return dice.choice(WORDS[item])
        return item if type(item) is bytes else str(item)

    return [
        (one.name, written(item))
        for one in parameters
        for item in (one.value if type(one.value) is list else [one.value])
    ]


def answers_to_text(dice, served, given):
    """Send the arguments as both forms, as a query, and divided between a form and a query."""
    for cut in {0, dice.randint(0, len(given)), len(given)}:
        parts = parts_of(dice, given[:cut])
        query = urlencode([*parts_of(dice, given[cut:]), ("_other", "1")])
        yield served.multipart(parts, query)
        if given:
            yield served.url_encoded(parts, query)


def answers(dice, served, given):
    yield from answers_to_text(dice, served, given)
    yield served.call(by_name(given))
    for share in (0.5, 1):
        in_body = [one for one in given if one.kind != "bytes" and dice.random() < share]
        overruled = [one._replace(value="ignored") if one in in_body else one for one in given]
        yield served.json(by_name(in_body), urlencode(parts_of(dice, overruled)))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(100))
def test_arguments_that_fit_arrive_as_in_a_direct_call(seed):
    dice = Random(seed)
    served, parameters = draw_function(dice)
    given = [one for one in parameters if one.is_required or dice.random() < 0.5]
    dice.shuffle(given)
    assert {*answers(dice, served, given)} == {served.function(**by_name(given))}

    values, direct = [one.value for one in parameters], served.function(**by_name(parameters))
    assert served.call(values) == direct
    cut = dice.randint(0, [*(one.kind for one in parameters), "bytes"].index("bytes"))
    assert served.json(values[:cut], urlencode(parts_of(dice, parameters[cut:]))) == direct


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(60))
def test_other_arguments_get_a_400_that_names_the_parameter(seed):
    dice = Random(seed)
    served, parameters = draw_function(dice)
    for answer in served.call({"extra": 1}), served.url_encoded([("extra", "1")]):
        assert answer.startswith("400: there is no parameter 'extra'")
    for one in parameters:
        others = [other for other in parameters if other is not one]
        if one.is_required:
            for answer in answers(dice, served, others):
                assert answer.startswith(f"400: no argument for {one.name!r}")
        if one.kind in WRONG_TEXTS:
            given = [*others, one._replace(value=dice.choice(WRONG_TEXTS[one.kind]))]
            send = answers if served.validates else answers_to_text
            for answer in send(dice, served, given):
                assert answer.startswith(f"400: {one.name}")
