"""The command ``map``, as a user runs it."""

import json
import os
import signal
import subprocess
import sys
from contextlib import closing, contextmanager, suppress
from subprocess import PIPE

import pytest

from tests.support.cluster import run_cluster_command
from tests.support.processes import PROJECT, is_sleeping, python_path, running
from tests.support.top.terminals import Terminal
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

WORK = f"""
import collections, dataclasses, datetime, os, pathlib, time

class Opaque:
    pass

class Unprintable(Exception):
    def __str__(self):
        raise ValueError("no text")

@dataclasses.dataclass
class Row:
    value: object

def cycle():
    (items := []).append(items)
    return items

def wait_for(path):
    pathlib.Path("waiting").touch()
    while not os.path.exists(path):
        time.sleep(0.01)

def hang():
    time.sleep({NEVER_S})

def echo(text):
    print("running", ascii(text))
    return text

def run(code):
    return eval(code)

async def later(text):
    return text
"""


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    (tmp_path / "work.py").write_text(WORK)
    (tmp_path / "broken.py").write_text("\nimport absent_library\n")
    monkeypatch.chdir(tmp_path)


def command(*arguments):
    return run_cluster_command("map", "-w", "2", *arguments)


def run(words, stdin=b""):
    done = subprocess.run(words, input=stdin, capture_output=True, timeout=PATIENCE_S)
    lines = [json.loads(line, parse_constant=pytest.fail) for line in done.stdout.splitlines()]
    return done.returncode, lines, done.stderr.decode()


@contextmanager
def started(*arguments):
    options = {"stdout": PIPE, "stderr": PIPE, "text": True, "start_new_session": True}
    with running(command(*arguments), cwd=".", **options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def test_each_argument_gets_a_line_and_prints_go_to_stderr(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", python_path(PROJECT))
    inputs = ["a b", "-x", "a b", "", "two\nlines", os.fsdecode(b"not-utf8-\xff.jpg")]
    code, lines, errors = run([sys.executable, "-m", "balancer", "map", "work:echo", "--", *inputs])
    assert (code, lines) == (0, [{"input": one, "result": one} for one in inputs])
    assert errors.count("running") == len(inputs)


def test_the_lines_of_stdin_run_once_with_a_journal():
    words = command("work:echo", "--journal", "done.db")
    assert run(words, "é\r\n\r\nb".encode("utf-16"))[0] == 0
    code, lines, errors = run(words, "c\nb  \né\n".encode())
    assert (code, [line["result"] for line in lines]) == (0, ["c", "b", "é"])
    assert errors.count("running") == 1
    assert "2 of 3 results came from the journal" in errors


def test_an_empty_stdin_gets_a_note():
    assert run(command("work:echo")) == (
        0,
        [],
        "the standard input has no lines, so nothing runs\n",
    )


def test_a_result_is_printed_whole_or_is_an_error():
    results = {
        "b'abc'": "YWJj",
        "float('nan')": "nan",
        "{1: (2, None)}": {"1": [2, None]},
        "datetime.date(2020, 1, 2)": "2020-01-02",
        "{('a', 1): 2}": {'["a", 1]': 2},
        "2 ** 80": 2**80,
        "Row({2 ** 80})": {"value": [2**80]},
        "pathlib.Path(os.fsdecode(b'caf\\xe9'))": os.fsdecode(b"caf\xe9"),
    }
    refused = ["[1, Opaque()]", "Row(Opaque())", "{Opaque(): 1}", "cycle()"]
    code, lines, _ = run(command("work:run", *results, *refused))
    assert code == 1
    assert {line["input"]: line["result"] for line in lines if "result" in line} == results
    assert [line["input"] for line in lines if "no JSON form" in line.get("error", "")] == refused


@pytest.mark.parametrize(
    ("head", "parameters", "is_path"),
    [
        ("from pathlib import Path", "one: Path, other: Absent = None", True),
        ("lazy from pathlib import Path", "one: Path | None", True),
        ("from __future__ import annotations", "one: Path | None, other: 1 / 0 = None", True),
        ("", "one: pathlib.Path", True),
        ("from pathlib import Path", "one: str | Path, other: Path = None", False),
        ("from zipfile import Path", "one: Path", False),
    ],
)
def test_a_function_gets_a_path_if_its_annotation_says_so(tmp_path, head, parameters, is_path):
    source = f"{head}\ndef is_path({parameters}):\n    return hasattr(one, 'suffix')\n"
    (tmp_path / "typed.py").write_text(source)
    inputs = ["./a", "b/", "a"]
    code, lines, _ = run(command("typed:is_path", *inputs, "-w", "1"))
    assert (code, lines) == (0, [{"input": one, "result": is_path} for one in inputs])


def test_failures_are_listed_at_the_end_and_the_batch_goes_on():
    code, lines, errors = run(command("work:run", "1/0", "os._exit(3)", "Unprintable()", "7"))
    assert code == 1
    assert lines[0] == {"input": "1/0", "error": "ZeroDivisionError: division by zero"}
    assert lines[1]["error"].startswith("WorkerDied: ")
    assert lines[2]["error"] == "the outcome cannot be printed: ValueError: no text"
    assert lines[3] == {"input": "7", "result": 7}
    listed = errors.partition("3 of 4 failed:\n")[2].splitlines()
    assert sorted(listed) == sorted(
        f"  {line['input']}: {line['error'].splitlines()[0]}" for line in lines[:3]
    )


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        ("work:ecoh a", "did you mean 'echo'?"),
        ("broken:f a", "broken.py:2)"),
        ("work:later a", "work:later is async"),
        ("work:os a", "work:os is no function"),
        ("work:echo a -w 0", "--workers must be greater than 0"),
        ("work:echo a --timeout soon", "--timeout"),
        ("work:echo a --journal work.py", "work.py is no journal"),
        ("work:echo", "line 2 is not UTF-8"),
    ],
)
def test_a_mistake_gets_one_line_and_nothing_runs(arguments, cause):
    code, lines, errors = run(command(*arguments.split()), b"a\n\xe9t\xe9\n")
    assert (code, lines, errors.count("\n")) == (2, [], 1)
    assert cause in errors


def test_a_closed_output_ends_the_batch_although_a_call_hangs(tmp_path):
    with started("work:run", "1", "wait_for('closed')", "hang()", "-w", "3") as process:
        assert json.loads(process.stdout.readline())["result"] == 1
        process.stdout.close()
        (tmp_path / "closed").touch()
        assert process.wait(PATIENCE_S) == 1
        assert process.stderr.read() == ""


@pytest.mark.parametrize(
    ("send", "number"), [(os.killpg, signal.SIGINT), (os.kill, signal.SIGTERM)]
)
def test_an_interrupted_batch_says_how_to_go_on(tmp_path, send, number):
    arguments = ["work:run", "1", "wait_for('go')", "-w", "1", "--journal", "done.db"]
    with started(*arguments) as process:
        process.stdout.readline()
        wait_until(lambda: (tmp_path / "waiting").exists() and is_sleeping(process.pid))
        send(process.pid, number)
        _, errors = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 130
    assert errors == "interrupted after 1 of 2 inputs; to go on, run the same command again\n"
    (tmp_path / "go").touch()
    code, lines, errors = run(command(*arguments))
    assert (code, len(lines)) == (0, 2)
    assert "1 of 2 results came from the journal" in errors


def test_a_terminal_gets_the_bar(tmp_path):
    with closing(Terminal(80, 24, *command("work:run", "1", "1/0"), env={}, cwd=tmp_path)) as shown:
        assert shown.wait_for_end() == 1
        shown.wait_for('{"input":"1","result":1}', "| 2/2, 1 failed [", "1 of 2 failed:")


def test_a_line_takes_the_place_of_the_bar(tmp_path):
    words = command("work:run", "wait_for('go')", "hang()")
    with closing(Terminal(80, 24, *words, env={}, cwd=tmp_path)) as shown:
        shown.wait_for("0/2")
        (tmp_path / "go").touch()
        assert shown.wait_for('"result":null}', "1/2").startswith('{"input":')


def test_tqdm_disable_leaves_only_the_lines(tmp_path):
    words, variables = command("work:run", "1"), {"TQDM_DISABLE": "1"}
    with closing(Terminal(80, 24, *words, env=variables, cwd=tmp_path)) as shown:
        assert shown.wait_for_end() == 0
        shown.wait_for("result")
        assert shown.output == b'{"input":"1","result":1}\r\n'
