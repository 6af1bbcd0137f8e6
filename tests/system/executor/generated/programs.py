"""The steps of a generated program, and the source code that they stand for.

Each global holds two numbers, its *cells* 0 and 1. Every step that writes uses a number of its own.
"""

import json
import subprocess
import sys
from typing import NamedTuple

from hypothesis import strategies as st

from tests.support.waiting import PATIENCE_S


class Kind(NamedTuple):
    """A kind of global: an expression that creates it from ``{0}`` and ``{1}``, and its cells."""

    new: str
    cells: tuple[str, str]
    can_change: bool = True


DEEP = "[0][0][0][0][0]"
KINDS = {
    "pair": Kind("({0}, {1})", ("pair[0]", "pair[1]"), can_change=False),
    "path": Kind("Path('{0}', '{1}')", ("part(path, 0)", "part(path, 1)"), can_change=False),
    "row": Kind("[{0}, {1}]", ("row[0]", "row[1]")),
    "deep": Kind("[[[[[[{0}, {1}]]]]]]", (f"deep{DEEP}[0]", f"deep{DEEP}[1]")),
    "long": Kind("[0] * 3000 + [{0}, {1}] + [0] * 3000", ("long[3000]", "long[3001]")),
    "table": Kind("dict(a={0}, b={1})", ("table['a']", "table['b']")),
    "box": Kind("Box({0}, {1})", ("box.a", "box.b")),
    "Base.row": Kind("[{0}, {1}]", ("Child.row[0]", "Child.row[1]")),
}
TOP = """
import json, sys
from pathlib import Path

class Base: ...
class Child(Base): ...
class Box:
    def __init__(self, a, b):
        self.a, self.b = a, b

def part(path, index):
    return int(str(path).split("/")[index])  # this fills a cache in the path
"""


class Step(NamedTuple):
    """One access to a global."""

    who: str
    """``caller``, or a call that goes ``by name`` or ``by value``."""
    name: str
    action: str
    """``read``, ``set`` or ``change``."""
    cell: int
    number: int = 0

    def statement(self):
        kind = KINDS[self.name]
        if self.action == "set":
            return f"{self.name} = {kind.new.format(self.number, self.number)}"
        return f"{kind.cells[self.cell]} = {self.number}" if self.action == "change" else "pass"

    def function(self, name):
        """Return the source of a function that takes the step and returns both cells."""
        declaration = "pass" if "." in self.name else f"global {self.name}"
        cells = ", ".join(KINDS[self.name].cells)
        return f"def {name}():\n    {declaration}\n    {self.statement()}\n    return [{cells}]\n"


def steps(names, whos, **sizes):
    step = st.builds(
        Step,
        st.sampled_from(whos),
        st.sampled_from(names),
        st.sampled_from(["read", "change", "change", "set"]),
        st.integers(0, 1),
    )
    is_possible = lambda one: one.action != "change" or KINDS[one.name].can_change  # noqa: E731
    return st.lists(step.filter(is_possible), **sizes)


def numbered(*lists):
    """Give each step of some lists a number of its own."""
    numbers = iter(range(1, 1000))
    return [[step._replace(number=next(numbers)) for step in one] for one in lists]


def definitions(names):
    return TOP + "".join(f"{name} = {KINDS[name].new.format(0, 0)}\n" for name in names)


def run(script, *arguments):
    """Run a script that prints JSON. Return that, and what it has written to stderr."""
    command = [sys.executable, script, *arguments]
    shown = subprocess.run(
        command, cwd=script.parent, capture_output=True, text=True, timeout=PATIENCE_S
    )
    assert shown.returncode == 0, shown.stderr
    return json.loads(shown.stdout), shown.stderr
