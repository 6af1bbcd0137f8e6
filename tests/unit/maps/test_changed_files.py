"""An input runs again after its file has changed, unless its own call or the batch changed it."""

from argparse import Namespace
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from balancer import Journal
from balancer.maps.journal.fingerprint import Fingerprint
from balancer.maps.journal.open_journal import OpenJournal
from balancer.maps.tracking import Tracking, Workers
from tests.unit.maps.runs import run


@dataclass(slots=True)
class Job:
    file: str


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in "a.txt", "b.txt":
        Path(name).write_text("1")


@pytest.mark.parametrize(
    "holding",
    [str, Path, Job, lambda a: (1, {"files": [a]}), lambda a: ["word"] * 100 + [a]],
    ids=["text", "path", "dataclass", "nested", "long list"],
)
def test_only_the_input_of_a_changed_file_runs_again(path, holding, capsys):
    inputs = [holding("a.txt"), holding("b.txt")]
    run(path, inputs)
    Path("b.txt").write_text("22")
    assert run(path, inputs)[1] == inputs[1:]
    assert "b.txt has changed" in capsys.readouterr().err
    assert run(path, inputs)[1] == []
    Path("a.txt").unlink()
    assert run(Journal(path, ignore=["a.*"]), inputs)[1] == []
    assert run(Journal(path, ignore=["txt"]), inputs)[1] == inputs[:1]


@pytest.mark.parametrize(
    "shared",
    [
        {"bound": partial(round, Namespace(model="a.txt"))},
        {"workers": Workers({"initargs[0]": "a.txt"})},
    ],
)
def test_all_inputs_run_again_after_a_shared_file_has_changed(path, shared):
    run(path, [1, 2], **shared)
    Path("a.txt").write_text("22")
    assert [run(path, [1, 2], **shared)[1] for _ in range(2)] == [[1, 2], []]


def test_the_file_of_an_ignored_setting_is_ignored(path):
    journal = Journal(path, ignore=["log"])
    run(journal, [1], bound=partial(round, log="a.txt"))
    assert run(journal, [1], bound=partial(round, log="b.txt"))[1] == []


def test_a_namesake_in_another_folder_runs_and_a_moved_project_does_not(tmp_path, monkeypatch):
    Path("old/february").mkdir(parents=True)
    Path("a.txt").rename("old/a.txt")
    Path("old/february/a.txt").hardlink_to("old/a.txt")
    monkeypatch.chdir("old")
    run("journal.db", ["a.txt"])
    monkeypatch.chdir((tmp_path / "old").rename(tmp_path / "new"))
    assert run("journal.db", ["a.txt"])[1] == []
    monkeypatch.chdir("february")
    assert run("../journal.db", ["a.txt"])[1] == ["a.txt"]


def append(name):
    with open(name, "a") as file:
        file.write("x")


def test_a_call_may_change_its_own_file(path):
    run(path, ["a.txt"], append)
    assert run(path, ["a.txt"])[1] == []
    append("a.txt")
    assert run(path, ["a.txt"])[1] == ["a.txt"]


def test_a_file_that_two_calls_change_is_an_output(path, capsys):
    inputs = [("a.txt", 1), ("a.txt", 2)]
    run(path, inputs, lambda given: append(given[0]))
    assert run(path, inputs)[1] == []
    assert capsys.readouterr().err.count("a.txt has changed during several calls") == 1


def test_one_change_while_two_calls_wait_makes_no_output(path):
    tracking, inputs = Tracking(path, False, None, "work", None, None), [("a.txt", 1), ("a.txt", 2)]
    with closing(OpenJournal(Journal(path), Fingerprint(tracking))) as journal:
        entries = [journal.look_up((given,), given)[0] for given in inputs]
        append("a.txt")
        assert all(journal.add_result(entry, "stored") for entry in entries)
    assert run(path, inputs)[1] == []
    append("a.txt")
    assert run(path, inputs)[1] == inputs
