"""An Executor gives generated programs the globals that the manual's rule says, or it warns."""

import re
from textwrap import indent

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.system.executor.generated import programs
from tests.system.executor.generated.model import Global
from tests.system.executor.generated.programs import KINDS, numbered, steps

pytestmark = pytest.mark.newest_python

BODY = """
import multiprocessing
from balancer import Executor
seen = []
{before}
with Executor(1, multiprocessing.get_context(sys.argv[1]), initialize) as executor:
    executor.submit(int).result()
{steps}
print(json.dumps(seen))
"""


@st.composite
def whole_programs(draw, has_guard):
    """Return the globals, and the steps before the start, of the initializer, and after it."""
    names = draw(st.lists(st.sampled_from(list(KINDS)), min_size=2, max_size=4, unique=True))
    callers = ["by value", "by name"] if has_guard else ["by value"]
    before = draw(steps(names, ["caller"], max_size=4))
    initializer = draw(steps(names, [draw(st.sampled_from(callers))], max_size=3))
    later = draw(steps(names, ["caller", "by value", *callers], min_size=15, max_size=40))
    return names, *numbered(before, initializer, later)


def source_of(names, before, initializer, later, has_guard):
    """What goes by name stands above the guard, and what goes by value below it."""
    code = {"by name": "", "by value": ""}
    for step in initializer + [step for step in later if step.who == "by name"]:
        code[step.who] += step.function(f"step_{step.number}")
    calls = "".join(f"    step_{step.number}()\n" for step in initializer) or "    pass\n"
    code[initializer[0].who if initializer else "by name"] += f"def initialize():\n{calls}"
    lines, first = map(lines_of, later), "\n".join(step.statement() for step in before)
    body = code["by value"] + BODY.format(before=first, steps=indent("\n".join(lines), "    "))
    guarded = f"if __name__ == '__main__':\n{indent(body, '    ')}" if has_guard else body
    return programs.definitions(names) + code["by name"] + guarded


def lines_of(step):
    if step.who == "caller":
        return step.statement()
    # A forked worker would know a function that was defined before its start.
    definition = step.function(f"step_{step.number}") if step.who == "by value" else ""
    return f"{definition}seen.append(executor.submit(step_{step.number}).result())"


def expected_of(names, before, initializer, later, has_guard, method):
    model = {name: Global(name, has_guard) for name in names}
    for step in before:
        model[step.name].take(step, has_started=False)
        if method == "fork":
            model[step.name].workers = list(model[step.name].mine)
    for step in initializer:
        one = model[step.name]
        if step.who == "by value" and method != "fork" and not one.stored:  # what it gets stays
            one.workers, one.is_imported = list(one.mine), False
        one.take(step._replace(who="by name"))
    taken = [(step, model[step.name].take(step)) for step in later]
    return [(step, cells) for step, cells in taken if step.who != "caller"]


def may_reuse_an_address(name, later):
    """Return True if the caller assigns the global after it has replaced a value that the Executor
    does not keep alive. The new object can then seem to be shared with the old one."""
    assigned = [step.name for step in later if (step.who, step.action) == ("caller", "set")]
    return any(
        KINDS[one].may_warn and name in assigned[at + 1 :] for at, one in enumerate(assigned)
    )


@pytest.mark.gate_takes_every(3)
@pytest.mark.parametrize(
    ("has_guard", "method"), [(True, "spawn"), (False, "spawn"), (True, "fork")]
)
@settings(max_examples=30)
@given(data=st.data())
def test_calls_see_the_globals_that_the_model_predicts_unless_a_warning_names_them(
    tmp_path_factory, has_guard, method, data
):
    program = *data.draw(whole_programs(has_guard)), has_guard
    script = tmp_path_factory.mktemp("program") / "job.py"
    script.write_text(source_of(*program))
    seen, errors = programs.run(script, method)

    warned = re.findall(r"the global '([\w.]+)'.*initargs", errors)
    assert len(set(warned)) == len(warned) == len(errors.splitlines()), errors
    for name in warned:
        assert KINDS[name].may_warn or may_reuse_an_address(name, program[3]), errors
    for cells, (step, expected) in zip(seen, expected_of(*program, method), strict=True):
        if step.name not in warned:
            known = [
                one if rule is not None else None for one, rule in zip(cells, expected, strict=True)
            ]
            assert known == expected, f"{step} in {script}"
