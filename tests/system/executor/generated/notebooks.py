"""Play generated programs with an Executor, as notebooks or as scripts, and print the outcomes.

Call ``main`` from ``python -c``, whose ``__main__`` has no file, just like a notebook's.
"""

import json
import sys
from multiprocessing import get_context
from textwrap import indent

from balancer import Executor
from tests.system.executor.generated.cells import draw, outcome_of, run


class Calls:
    """Makes the calls of one program, and prints their outcomes at the end, on one line."""

    def __init__(self, initializer):
        self._executor = Executor(1, get_context("spawn"), initializer)
        self._takers = []

    def __enter__(self):
        self._executor.submit(int).result()
        return self

    def make(self, function, items):
        if items == 1:
            self._takers.append([self._executor.submit(function, 0).result])
        else:
            self._takers.append([self._executor.map(function, range(items)).__next__] * items)

    def __exit__(self, *_):
        with self._executor:
            print(json.dumps([[*_outcomes_of(takers)] for takers in self._takers]))


def _outcomes_of(takers):
    for take in takers:
        yield (seen := outcome_of(take))
        if not seen.startswith("["):  # an exception ends a map
            return


def main(seeds, has_initializer):
    notebook = vars(sys.modules["__main__"])
    for seed in seeds:
        program = draw(seed, has_initializer, is_script=False)
        for cell in *program.top, *program.early:
            run(cell, notebook)
        with Calls(notebook["prepare"] if has_initializer else None) as calls:
            for function, items, cell in program.steps:
                calls.make(eval(function, notebook), items)
                run(cell, notebook)


def text_of(program, has_initializer):
    """Return the program as a script with a main guard."""
    steps = "".join(
        f"calls.make({one.function}, {one.items})\n{one.cell}\n" for one in program.steps
    )
    block = [
        f"from {__name__} import Calls",
        *program.early,
        f"with Calls({'prepare' if has_initializer else None}) as calls:",
        indent(steps, "    "),
    ]
    return "\n".join([*program.top, 'if __name__ == "__main__":', indent("\n".join(block), "    ")])
