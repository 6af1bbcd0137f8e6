"""Play generated notebooks with an Executor and without one, and print both outcomes of each call.

Call ``main`` from ``python -c``, whose ``__main__`` has no file, just like a notebook's. Each cell
writes a number of its own in place of ``N``, so an outcome shows which cells the call has seen.
"""

import json
import random
import sys
from contextlib import suppress
from itertools import count
from multiprocessing import get_context

from balancer import Executor

FIRST_CELL = """
class Base:
    rate, row = 0, [0]
class Child(Base): ...
class Box:
    def __init__(self, size):
        self.size = size
    def scaled(self):
        return self.size, number
def helper():
    return number
number, model, table, row, box = 0, None, {"a": 0}, [0], Box(0)
alias, nested = {}, {"rows": [[]]}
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
OF_THE_PROGRAM = [
    "alias['a'] = N",
    "nested['rows'][0].append(N)",
    "del number",
    "del model",
    "del Base.row",
    "def helper(): return N, row",
    "Box.scaled = lambda self: (self.size, N)",
    "class Child(Base): rate = N",
]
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
]


def outcome_of(function, *arguments):
    try:
        return function(*arguments)
    except Exception as error:
        return f"{type(error).__name__}: {error}"


def play(seed, has_initializer):
    """Return the cells, and for each call its cell's place, its outcome and the direct call's."""
    chance, numbers = random.Random(seed), count(1000)
    notebook, direct, cells, calls = vars(sys.modules["__main__"]), {}, [], []

    def run(cell):
        cells.append(cell := cell.replace("N", str(next(numbers))))
        for names in notebook, direct:
            with suppress(NameError, AttributeError):  # after a ``del``
                exec(cell, names)

    for names in notebook, direct:
        exec(FIRST_CELL, names)
    steps = chance.sample(ASSIGNMENTS + CHANGES, 2) if has_initializer else []
    steps.sort(key=CHANGES.__contains__)  # it changes no object that it then drops
    run("def prepare(): global number, model, table, row, box; " + "; ".join(steps))
    allowed = [one for one, step in UNLESS_ASSIGNED.items() if step not in steps]
    for statement in allowed:
        run(statement)
    direct["prepare"]()
    statements = ASSIGNMENTS + CHANGES + OF_THE_PROGRAM + allowed
    with Executor(1, get_context("spawn"), notebook["prepare"] if steps else None) as executor:
        executor.submit(int).result()
        for _ in range(40):
            run(f"def read(_): return repr([{', '.join(chance.sample(READS, 2))}])")
            expected = outcome_of(direct["read"], 0)
            if chance.random() < 0.5:
                takers = [executor.submit(notebook["read"], 0).result]
            else:
                results = executor.map(notebook["read"], range(3))
                takers = [results.__next__] * 3
            calls.append((len(cells), takers, expected))
            run(chance.choice(statements))  # while the calls wait or run
        outcomes = []
        for place, takers, expected in calls:
            for take in takers:
                outcomes.append((place, seen := outcome_of(take), expected))
                if not seen.startswith("["):  # an exception ends a map
                    break
    return cells, outcomes


def main(notebooks, has_initializer):
    print(json.dumps([play(seed, has_initializer) for seed in range(notebooks)]))
