"""Changed code is refused by name, changed settings run anew, and other edits need no step."""

import importlib
import os
import sys
from pathlib import Path
from types import ModuleType

import pytest

from balancer import Journal, JournalError
from balancer.maps.journal.source_text import is_users
from balancer.maps.tracking import Workers
from balancer.system.process.running_program import script_globals
from tests.unit.maps.runs import run

FEES = "RATE = 2\ndef fee(): return 1\n"
CODE = """
import functools, logging, os, random, threading, time
from dataclasses import dataclass, field
from random import choice
import fees

START, LOCK, LOG = time.time(), threading.Lock(), logging.getLogger("jobs")
LIMIT = {"most": {int(os.environ["MOST"]), "all"}}

class Base:
    lambda_ = int(os.environ["MOST"])

@dataclass
class Model(Base):
    weight: int = 5
    tags: set = field(default_factory=set)
    def __post_init__(self):
        self.lock, self.owner = threading.Lock(), self
    @property
    def scale(self):
        return 10

class Job:
    def size(self):
        return 7

@functools.cache
def helper(n, base=100):
    return round(n) + 3

def adder(amount):
    return lambda n: n + amount

MODEL, STEPS = Model(), [adder(1), adder(2)]

def work(n, most=os.environ["MOST"]):
    import later
    return START, LOCK, LOG, LIMIT, MODEL, STEPS, choice, helper(n) * fees.RATE

function, inputs = work, [Job()]
"""


@pytest.fixture
def outcome(tmp_path, monkeypatch, capsys):
    """Return a function that loads the code with an edit, maps it, and says what happened."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def outcome(is_cell, old="", new="", most="1", ignore=()):
        monkeypatch.setenv("MOST", most)
        texts = {"jobs": CODE, "fees": FEES, "later": "LATE = 1"}
        assert any(old in text for text in texts.values())
        for name, text in texts.items():
            sys.modules.pop(name, None)
            Path(f"{name}.py").write_text(text.replace(old, new))
        importlib.invalidate_caches()
        if is_cell:
            jobs = sys.modules["jobs"] = ModuleType("jobs")
            cell = CODE.replace(old, new)
            monkeypatch.setitem(script_globals(), "__file__", "")
            monkeypatch.setitem(script_globals(), "_ih", [cell])
            exec(compile(cell, "<cell>", "exec"), vars(jobs))
            monkeypatch.setitem(script_globals(), "START", jobs.START)
        else:
            jobs = importlib.import_module("jobs")
        capsys.readouterr()
        try:
            _, called = run(Journal("j.db", ignore=ignore), jobs.inputs, bound=jobs.function)
        except JournalError as error:
            return "refused: " + str(error).partition(" changed")[0]
        return "anew: " + capsys.readouterr().err.partition(" changed")[0] if called else "stored"

    yield outcome
    for name in "jobs", "fees", "later":
        sys.modules.pop(name, None)


@pytest.mark.parametrize(
    ("old", "new", "in_module", "in_cell"),
    [
        ("+ 3", "+ 4", "refused: jobs.helper()", "refused: jobs.helper()"),
        ("return 10", "return 11", "refused: jobs.Model()", "refused: jobs.Model.scale()"),
        ("return 7", "return 8", "refused: jobs.Job()", "refused: jobs.Job.size()"),
        ("class Job:", "class Job:\n    def __len__(self): 0", *["refused: jobs.Job()"] * 2),
        ("return 1\n", "return 2\n", *["refused: fees.fee()"] * 2),
        ("RATE = 2", "RATE = 3", *["refused: fees.RATE"] * 2),
        ("LATE = 1", "LATE = 2", *["refused: later.py"] * 2),
        ("def adder", "def round(n): 0\ndef adder", "refused: jobs.round", "anew: jobs.round"),
        ("base=100", "base=200", "refused: jobs.helper", "anew: jobs.helper"),
        ("= Model()", "= Model(6)", "refused: jobs.MODEL", "anew: jobs.MODEL"),
        ("adder(1), adder(2)", "adder(2), adder(1)", "refused: jobs.STEPS", "anew: jobs.STEPS"),
        ("+ 3", "+ (3)  # three", "stored", "stored"),
        ("def adder", "def unused(): 0\ndef adder", "stored", "stored"),
    ],
)
@pytest.mark.parametrize("is_cell", [False, True], ids=["module", "cell"])
def test_what_follows_an_edit(outcome, is_cell, old, new, in_module, in_cell):
    outcome(is_cell)
    assert outcome(is_cell, old, new).startswith(in_cell if is_cell else in_module)
    assert outcome(is_cell) == "stored"


def test_a_global_that_changes_without_the_text_is_noticed_unless_it_is_ignored(outcome):
    outcome(False)
    assert outcome(False, most="2") == "refused: jobs.work.most, jobs.LIMIT, jobs.Base.lambda_ have"
    assert outcome(False, most="2", ignore=["LIMIT", "work.*", "lambda_"]) == "stored"


def test_the_globals_of_a_handler_count_if_the_program_has_imported_it(outcome, monkeypatch):
    outcome(False)
    run("cluster.db", [1], workers=Workers({}, ["jobs:work"]))
    monkeypatch.setattr("fees.RATE", 3)
    with pytest.raises(JournalError, match=r"^fees\.RATE has changed"):
        run("cluster.db", [1], workers=Workers({}, ["jobs:work"]))


@pytest.mark.parametrize("is_cell", [False, True], ids=["module", "cell"])
def test_keep_accepts_the_next_code_once(outcome, is_cell):
    outcome(is_cell)
    Journal("j.db").keep()
    assert outcome(is_cell, "+ 3", "+ LIMIT.size + fees.fee()") == "stored"
    assert outcome(is_cell).startswith("refused")


def test_each_variable_of_a_lambda_has_a_name(outcome):
    outcome(False, "= work,", "= adder(1),")
    assert outcome(False, "= work,", "= adder(1),") == "stored"
    Journal("j.db").keep()
    assert outcome(False, "= work,", "= adder(2),") == "anew: amount has"


def test_a_time_counts_once_the_text_assigns_it_something_else(outcome):
    edit = "import fees", "import fees\nfor START in [0]: pass"
    outcome(False, *edit)
    assert outcome(False, *edit) == "refused: jobs.START has"


def test_no_later_run_matches_a_file_that_was_edited_after_its_workers_started(outcome):
    outcome(False)
    Path("j.db").unlink()
    workers, jobs = Workers({}), sys.modules["jobs"]
    workers.started_at = os.path.getmtime("jobs.py") - 1
    for expected in [1], []:
        assert run("j.db", [1], bound=jobs.work, workers=workers)[1] == expected
    assert outcome(False).startswith("refused: jobs.py")


def test_a_library_in_a_target_folder_is_not_the_user_s(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    os.mkdir(tmp_path / "PyGeo-1.0.dist-info")
    (tmp_path / "PyGeo-1.0.dist-info/RECORD").write_text("geo.py,,\n")
    for name in "geo", "mine", "wave":
        (tmp_path / f"{name}.py").touch()
    assert [*filter(is_users, ["geo", "mine", "wave", "json", "sys", "pytest"])] == ["mine", "wave"]
