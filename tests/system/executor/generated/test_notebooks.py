"""A call of a generated notebook or script gives what the direct call gives at that moment, on
fresh copies of what is bound to its function, or is refused."""

import json
import os
import re
from itertools import batched
from pathlib import Path

import pytest

from tests.support.processes import python_path
from tests.system.executor.generated import notebooks
from tests.system.executor.generated.cells import direct_outcomes, draw
from tests.system.executor.scripts import output_of

REFUSAL = r"RuntimeError: (both )?the Executor's initializer .* the global '\w+'"
ROOT = Path(__file__).parents[4]


def printed_by(folder, files, *arguments):
    """Return the outcomes of each program that a process has played."""
    output = output_of(
        folder, files, *arguments, env=os.environ | {"PYTHONPATH": python_path(ROOT)}
    )
    assert all(line.startswith("[[") for line in output.splitlines()), output
    return [*map(json.loads, output.splitlines())]


def check(programs, played, has_initializer):
    answers, refusals = [], []
    for program, outcomes in zip(programs, played, strict=True):
        for place, pair in enumerate(zip(outcomes, direct_outcomes(program), strict=True)):
            for seen, expected in zip(*pair, strict=False):  # an exception ends a map
                if has_initializer and re.match(REFUSAL, seen):
                    refusals.append(seen)
                    continue
                so_far = program._replace(steps=program.steps[: place + 1])
                assert seen == expected, notebooks.text_of(so_far, has_initializer)
                answers.append(seen)
    calls = len(answers) + len(refusals)
    assert len(answers) >= 0.75 * calls
    assert sum(one.startswith("[") for one in answers) > calls / 2


@pytest.mark.parametrize(("has_initializer", "count"), [(False, 4), (True, 24)])
def test_a_notebooks_call_gives_the_direct_calls_result_or_is_refused(
    tmp_path, has_initializer, count
):
    programs = [draw(seed, has_initializer, is_script=False) for seed in range(count)]
    played = []
    for seeds in batched(range(count), 8, strict=False):  # a busy machine must finish each in time
        command = f"from {notebooks.__name__} import main; main({seeds}, {has_initializer})"
        played += printed_by(tmp_path, {}, "-c", command)
    check(programs, played, has_initializer)


@pytest.mark.parametrize(("has_initializer", "count"), [(False, 3), (True, 6)])
def test_a_scripts_call_gives_the_direct_calls_result_or_is_refused(
    tmp_path, has_initializer, count
):
    programs = [draw(seed, has_initializer, is_script=True) for seed in range(count)]
    played = []
    for program in programs:
        files = {"script.py": notebooks.text_of(program, has_initializer)}
        played += printed_by(tmp_path, files, "script.py")
    check(programs, played, has_initializer)
