"""An input runs again after its file has changed, unless its own call or the batch changed it."""

from argparse import Namespace
from dataclasses import make_dataclass
from functools import partial
from pathlib import Path

import pytest

from balancer import Journal
from balancer.maps.tracking import Workers
from tests.unit.maps.runs import run

Job = make_dataclass("Job", ["file"])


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
    assert "the file b.txt has changed" in capsys.readouterr().err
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


def test_a_file_that_two_calls_change_is_an_output(path):
    inputs = [("a.txt", 1), ("a.txt", 2)]
    run(path, inputs, lambda given: append(given[0]))
    assert run(path, inputs)[1] == []
