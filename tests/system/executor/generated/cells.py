"""Draw the cells of a program that changes its globals between calls, and work out what each call
gives without an Executor.

Each cell writes a number of its own in place of ``N``, so an outcome shows which cells the call has
seen.
"""

import random
import re
from contextlib import suppress
from itertools import count
from typing import NamedTuple

FIRST_CELL = """
from functools import partial
class Base:
    rate, row = 0, [0]
    @classmethod
    def rates(cls):
        return cls.rate, cls.row
class Child(Base): ...
class Box:
    def __init__(self, size):
        self.size = size
    def scaled(self):
        return self.size, number
def helper():
    return number
def look_up():
    return model, table, row, box.size
def holds(value):
    return holder.size is value
def add(seen, look, item):
    seen.append(item)
    return repr([seen, look()])
class Tally:
    def __init__(self, seen, look):
        self.seen, self.look = seen, look
    def add(self, item):
        return add(self.seen, self.look, item)
def counter(total, look):
    def step(item):
        nonlocal total
        total += 1 + item
        return repr([total, look()])
    return step
number, model, table, row, box = 0, None, {"a": 0}, [0], Box(0)
alias, nested, holder = {}, {"rows": [[]]}, Box(None)
"""
ASSIGNMENTS = [
    "number = N",
    "model = [N]",
    "table = {'a': N}",
    "row = [N]",
    "box = Box(N)",
    "Base.rate = N",
    "Base.row = [N]",
    "Child.rate = N",
]
CHANGES = ["table['a'] = N", "table[N] = N", "row.append(N)", "box.size = N", "Base.row.append(N)"]
REDEFINITIONS = [
    "def helper(): return N, row",
    "Box.scaled = lambda self: (self.size, N)",
    "class Child(Base): rate = N",
]
THROUGH_ANOTHER_NAME = ["alias['a'] = N", "nested['rows'][0].append(N)"]
DELETIONS = ["del number", "del model", "del Base.row"]
UNLESS_ASSIGNED = {
    "alias = table": "table = {'a': N}",
    "nested = {'rows': [row]}": "row = [N]",
    "del Child.rate": "Child.rate = N",
}
"""Statements of the program, each with the initializer's statement that rules it out. The program
cannot read or delete what the initializer has assigned in a worker."""
READS = [
    *("number", "model", "table", "row", "alias", "nested", "alias is table", "helper()"),
    *("box.size", "box.scaled()", "Base.rate", "Base.row", "Child.rate", "Child().row"),
    *("look_up()", "Child.rates()", "Box(1).scaled()"),
]
REFERRED = ["table", "row", "box"]
"""The globals to which an object of the initializer may refer."""
FUNCTIONS = [
    "partial(add, [N], {})",
    "Tally([N], {}).add",
    "counter(N, {})",
    "lambda item, seen=[N], look={}: add(seen, look, item)",
]
"""Functions whose calls change what is bound to them. ``{}`` is a function that reads globals."""


class Step(NamedTuple):
    """A ``submit`` or a ``map``, and the cell that runs while its calls wait or run."""

    function: str
    items: int
    """1 stands for ``submit``."""
    cell: str


class Program(NamedTuple):
    top: list[str]
    """The cells that a script has above its main guard. They define ``prepare``."""
    early: list[str]
    """The cells that follow, before the Executor is made."""
    steps: list[Step]


def draw(seed, has_initializer, is_script):
    chance, numbers = random.Random(seed), count(1000)

    def numbered(text):
        return re.sub(r"\bN\b", str(next(numbers)), text)

    prepared = chance.sample(ASSIGNMENTS + CHANGES, 2) if has_initializer else []
    prepared.sort(key=CHANGES.__contains__)  # it changes no object that it then drops
    reads = [*READS]
    if has_initializer and chance.random() < 0.5:
        name = chance.choice(REFERRED)
        prepared.append(f"holder = Box({name})")
        reads += [f"holder.size is {name}", f"holds({name})"] * 2
    prepare = "def prepare(): global number, model, table, row, box, holder; " + "; ".join(prepared)
    allowed = [one for one, step in UNLESS_ASSIGNED.items() if step not in prepared]
    statements = ASSIGNMENTS + CHANGES + REDEFINITIONS
    if is_script:
        # The initializer of a script does not see what is set below the main guard.
        early = [] if has_initializer else chance.sample(statements, 3)
        if "Child.rate = N" in prepared:
            # A class that is also defined below the guard is not the one that the initializer sees.
            statements.remove("class Child(Base): rate = N")
    else:
        early = allowed
        statements += THROUGH_ANOTHER_NAME + DELETIONS + allowed

    def function():
        values = f"[{', '.join(chance.sample(reads, 2))}]"
        if chance.random() < 0.6:
            return f"lambda _: repr({values})"
        return chance.choice(FUNCTIONS).format(chance.choice([f"lambda: {values}"] * 3 + ["list"]))

    steps = [
        Step(numbered(function()), chance.choice([1, 3]), numbered(chance.choice(statements)))
        for _ in range(40)
    ]
    return Program([FIRST_CELL, numbered(prepare)], [*map(numbered, early)], steps)


def run(cell, names):
    with suppress(NameError, AttributeError):  # after a ``del``
        exec(cell, names)


def outcome_of(function, *arguments):
    try:
        return function(*arguments)
    except Exception as error:
        return f"{type(error).__name__}: {error}"


def direct_outcomes(program):
    """Return the outcomes of each step's calls. Each call has bound objects of its own."""
    names, outcomes = {}, []
    for cell in *program.top, *program.early, "prepare()":
        run(cell, names)
    for function, items, cell in program.steps:
        outcomes.append([outcome_of(eval(function, names), item) for item in range(items)])
        run(cell, names)
    return outcomes
