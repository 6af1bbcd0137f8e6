"""The first reading of "How it works" names just the files of the core that its examples need."""

import importlib
import inspect
import re
from pathlib import Path

import pytest

from tests.support.processes import PROJECT
from tests.unit.router.core.transcripts.transcript import TranscriptError, play

PACKAGE = PROJECT / "balancer"
PAGE = (PACKAGE / "README.md").read_text(encoding="utf-8")
LINKED = re.findall(r"\]\((\S+/transcripts/\w+\.txt)\)", PAGE)
EXAMPLES = [PACKAGE / path for path in LINKED if not re.search("defaults|suspect", path)]
TABLES = "\n".join(
    line
    for line in PAGE.split("## A first reading")[1].split("\n## ")[0].splitlines()
    if line.startswith("|") and not line.startswith("| tables without code")
)
FIRST_READING = re.findall(r"`(router/core/[\w/]+\.py)", TABLES)
CORE = [file.relative_to(PACKAGE).as_posix() for file in PACKAGE.glob("router/core/**/[!_]*.py")]
SKIPPED = [file for file in CORE if file not in FIRST_READING]


def nothing(*arguments, **keywords):
    """Return a value that is both false and empty."""
    return ()


def no_items(*arguments, **keywords):
    yield from ()


def functions_of(file):
    """Return the functions, methods and properties of a file, except those like ``__init__``."""
    module = importlib.import_module(".".join(["balancer", *Path(file).with_suffix("").parts]))
    things = list(vars(module).values())
    for kind in filter(inspect.isclass, list(things)):
        things += [getattr(thing, "fget", thing) for thing in vars(kind).values()]
    return [
        function
        for function in filter(inspect.isfunction, things)
        if function.__code__.co_filename == module.__file__
        and not function.__name__.startswith("__")
    ]


def examples_hold_without(files):
    """Return True if the examples stay the same while no function of these files does anything."""
    texts = [path.read_text(encoding="utf-8") for path in EXAMPLES]
    with pytest.MonkeyPatch.context() as patch:
        for function in [function for file in files for function in functions_of(file)]:
            empty = no_items if inspect.isgeneratorfunction(function) else nothing
            patch.setattr(function, "__code__", empty.__code__)
        try:
            return all(play(text) == text for text in texts)
        except TranscriptError, AttributeError, TypeError:
            return False


def test_the_examples_need_no_other_file_of_the_core():
    assert len(EXAMPLES) == 4
    assert "router/core/scheduling/suspects.py" in SKIPPED
    assert examples_hold_without(SKIPPED)


@pytest.mark.parametrize("file", FIRST_READING)
def test_the_examples_need_each_file_of_the_first_reading(file):
    assert not examples_hold_without([*SKIPPED, file])
