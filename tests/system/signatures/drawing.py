"""Draw signatures, and right and wrong requests for them."""

import json
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from random import Random
from typing import Any, NamedTuple

from tests.system.signatures.drawn_types import Mode, Order, Point

WAYS = ("socket", "json", "form", "query")
NAMES = ("a", "b", "c")
HEAD = """
import datetime
from decimal import Decimal
from typing import Literal

from balancer import task
from tests.system.signatures.drawn_types import Mode, Order, Point, report
"""


class Sample(NamedTuple):
    value: Any
    """What the function must get."""
    plain: Any
    """What the caller sends."""
    has_text: bool = True
    """False if a form or a query cannot express the value."""


def same(*values):
    return [Sample(one, one) for one in values]


def without_text(*values):
    return [Sample(one, one, has_text=False) for one in values]


SAMPLES = {
    "int": same(0, -7, 2**40),
    "float": same(0.5, -1e20),
    "bool": same(True, False),
    "str": same("word", "007", "true", "", "ü &=+", '{"a": 1}'),
    "list[int]": same([1], [3, 2, 1]) + without_text([]),
    "list[str]": same(["one"], ["1", "two"]),
    "list[list[float]]": same([[0.5], [1.5, 2.5]]),
    "list[Mode]": [Sample([Mode.DROP, Mode.KEEP], ["drop", "keep"])],
    "list[Point]": [Sample([Point(1, 2)], [{"x": 1, "y": 2}])],
    "dict[str, int]": same({"k": 1}, {"k": 1, "l": 2}) + without_text({}),
    "int | None": same(3) + without_text(None),
    "int | str": same("auto") + without_text(4, "4"),
    "float | list[float]": same(0.5) + without_text([0.5, 1.5]),
    "Literal['low', 'high']": same("low", "high"),
    "Literal[1, 2]": same(1, 2),
    "Mode": [Sample(one, one.value) for one in Mode],
    "Decimal": [Sample(Decimal("1.10"), "1.10"), Sample(Decimal(3), 3)],
    "datetime.date": [Sample(date(2024, 2, 29), "2024-02-29")],
    "tuple[int, str]": [Sample((1, "2"), [1, "2"])],
    "Point": [Sample(Point(1, -2), {"x": 1, "y": -2})],
    "Order": [Sample(Order(item="7", count=7), {"item": "7", "count": 7})],
}
CLASSES = ("Point", "Order")
ANY_MAP = "dict[str, int]"
STRAYS = [
    *(None, True, 5, 2.5, "", "5", "word", "[1]", [], [None], [1, "x"], [[1]], [1, 2, 3, 4]),
    *({}, {"input": [1]}, {"a": {"a": 1}}, {"x": "one", "y": 2}, {"item": 1}, {"k": "v"}),
]
"""Values for wrong requests. Each is right for a few parameters, which does no harm."""


class Parameter(NamedTuple):
    name: str
    hint: str
    default: Sample | None


@dataclass
class Function:
    name: str
    parameters: list[Parameter]
    is_task: bool

    @property
    def needs_several(self):
        return sum(one.default is None for one in self.parameters) > 1

    @property
    def owner(self):
        """The name of its class. A class would not serve these three kinds side by side."""
        return "Tasks" if self.is_task else "Several" if self.needs_several else "Single"

    @property
    def opens_all(self):
        """True if a map may set the optional parameters, too."""
        is_plain = self.parameters[0].hint.startswith(("int", "float", "bool", "str", "list"))
        return self.needs_several or (self.is_task and is_plain)

    def __str__(self):
        listed = ", ".join(
            f"{name}: {hint}" + (f" = {source_of(default.value)}" if default else "")
            for name, hint, default in self.parameters
        )
        return f"{'@task ' * self.is_task}def {self.name}(self, {listed})"


def source_of(value):
    if type(value) is list:
        return f"[{', '.join(map(source_of, value))}]"
    return str(value) if type(value) is Mode else repr(value)


def module_of(functions):
    lines = [HEAD]
    for owner in sorted({one.owner for one in functions}):
        lines.append(f"class {owner}:")
        for function in (one for one in functions if one.owner == owner):
            pairs = ", ".join(f"({one.name}, {one.hint})" for one in function.parameters)
            head = str(function).replace("@task ", "@task\n    ")
            lines.append(f"    {head}: return report({pairs})")
    return "\n".join(lines)


def draw_functions(random: Random, rounds: int) -> list[Function]:
    """Return functions that have each annotation first, once in each round."""
    functions = []
    for number, first in enumerate([*SAMPLES] * rounds):
        hints = [first, *random.choices([*SAMPLES], k=random.randrange(3))]
        required = random.randint(0 if random.random() < 0.2 else 1, len(hints))
        parameters = [
            Parameter(NAMES[at], hint, None if at < required else random.choice(SAMPLES[hint]))
            for at, hint in enumerate(hints)
        ]
        functions.append(Function(f"f{number}", parameters, is_task=random.random() < 0.5))
    return functions


def draw_right(random: Random, function: Function, way: str) -> tuple[Any, list[str]]:
    """Return a request, and the ``repr`` of each argument that the function must get."""
    is_text, first = way in ("form", "query"), function.parameters[0]
    given = {
        name: random.choice([one for one in SAMPLES[hint] if one.has_text or not is_text])
        for name, hint, default in function.parameters
        if name == first.name or not default or (function.opens_all and random.random() < 0.5)
    }
    values = [repr(given.get(one.name, one.default).value) for one in function.parameters]
    by_name = {name: one.plain for name, one in given.items()}
    whole = by_name[first.name]
    if function.needs_several:
        has_no_gap = tuple(given) == NAMES[: len(given)]
        shapes = [by_name, [*by_name.values()]] if has_no_gap and not is_text else [by_name]
    elif way == "query" or len(given) > 1:
        shapes = [by_name]
    elif first.hint == ANY_MAP or (first.hint in CLASSES and len(function.parameters) > 1):
        shapes = [whole]
    else:
        shapes = [by_name] if is_text and first.hint not in CLASSES else [by_name, whole]
    return random.choice(shapes), values


def draw_wrong(random: Random, function: Function, way: str) -> Any:
    """Return a stray value, or a right request in which one part is replaced, added or missing."""
    request, stray = draw_right(random, function, way)[0], random.choice(STRAYS)
    if type(request) not in (dict, list) or not request:
        return random.choice([stray, {"a": stray}])
    request = request.copy()
    place = random.choice([*request] if type(request) is dict else range(len(request)))
    match random.randrange(5):
        case 0 if way in ("socket", "json"):
            return stray
        case 1:
            del request[place]
        case 2 if type(request) is dict:
            request[random.choice([*NAMES, "other"])] = stray
        case _:
            request[place] = stray
    return request


def fields_of(request: dict[str, Any]) -> list[tuple[str, str]]:
    """Return the fields of a form or a query. A list has one for each item."""
    return [
        (name, one if type(one) is str else json.dumps(one))
        for name, value in request.items()
        for one in (value if type(value) is list else [value])
    ]
