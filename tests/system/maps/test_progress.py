"""The bar of ``map(progress=True)``, in a terminal and in a log."""

import re
import signal
import sys
from contextlib import closing, contextmanager

import pytest

from balancer import Executor
from balancer.maps import progress
from tests.support.processes import PROJECT, python_path
from tests.support.top.terminals import Terminal

SCRIPT = """
import os, subprocess, sys, time
from balancer import Cluster, Executor

def work(item):
    if item == "bad":
        raise ValueError(item)
    while item != "good" and not os.path.exists(item):
        time.sleep(0.01)
    if item == "talk":
        for number in range(20):
            sys.stdout.write(f"worker {number}\\n")
            subprocess.run(["sh", "-c", f"echo child {number} >&2"])
            time.sleep(0.02)
    return item

if __name__ == "__main__":
    items, options = ["end", "good", "bad", "talk"], {"progress": True, "return_exceptions": True}
    if sys.argv[1] == "Cluster":
        with Cluster(work, workers=3, try_timeout=600) as cluster:
            list(cluster.map(items, **options))
    else:
        with Executor(3) as executor:
            results = executor.map(work, items, **options)
            for result in results:
                if sys.argv[1] == "mistake":
                    open("talk", "w").close()
                    raise LookupError("in the loop")
"""
BAR = r" *\d+%\|.*\| \d/4, 1 failed"


@contextmanager
def batch(folder, kind="Executor", size=(80, 24)):
    """The first and the last of four calls wait for the files ``end`` and ``talk``."""
    (folder / "batch.py").write_text(SCRIPT)
    environment = {"PYTHONPATH": python_path(PROJECT)}
    command = sys.executable, "batch.py", kind
    with closing(Terminal(*size, *command, env=environment, cwd=folder)) as terminal:
        wait_for_bar(terminal, "2/4, 1 failed")
        yield terminal


def wait_for_bar(terminal, text):
    """Wait until the last row that is not empty has the text, and return the rows up to it."""
    screen = terminal.wait_until(lambda screen: text in screen.rstrip().split("\n")[-1])
    return screen.rstrip().split("\n")


def assert_all_rows_scroll(terminal):
    with open(terminal.theirs, "w", closefd=False) as shell:
        shell.write("\n" * 100 + "prompt")
    assert terminal.wait_for("prompt").lstrip("\n") == "prompt"
    assert terminal.screen().endswith("prompt")


@pytest.mark.parametrize("kind", ["Executor", "Cluster"])
def test_the_bar_counts_past_a_hanging_call_and_no_output_tears_it(tmp_path, kind):
    with batch(tmp_path, kind, (100, 100)) as terminal:
        (tmp_path / "talk").touch()
        terminal.wait_for("child 19")
        *above, bar = wait_for_bar(terminal, "3/4")
        assert re.match(BAR, bar)
        said = [re.sub(r".*\| (?=worker|child)", "", row) for row in above]
        expected = [f"{who} {number}" for number in range(20) for who in ("worker", "child")]
        assert [line for line in expected if line not in said] == []
        (tmp_path / "end").touch()
        assert terminal.wait_for_end() == 0
        assert wait_for_bar(terminal, "4/4, 1 failed")[:-1] == above
        assert_all_rows_scroll(terminal)


def test_the_bar_follows_the_size_of_the_terminal(tmp_path):
    with batch(tmp_path, size=(30, 4)) as terminal:
        for size in [(100, 20), (40, 10)]:
            terminal.resize(*size)
            terminal.output = b""
            terminal.wait_until(lambda _: terminal.output.count(b"\r") > 2)
            assert len(terminal.output.split(b"\r")[-2].decode()) == size[0]
            assert re.match(BAR, wait_for_bar(terminal, "2/4")[-1])


def test_the_terminal_is_normal_after_a_kill(tmp_path):
    with batch(tmp_path) as terminal:
        terminal.process.terminate()
        assert terminal.wait_for_end() == -signal.SIGTERM
        assert_all_rows_scroll(terminal)
        # No mode was ever set, so Ctrl-Z leaves none behind either.
        assert b"\x1b" not in terminal.output


@pytest.mark.parametrize(("value", "is_shown"), [("1", False), ("True", False), ("0", True)])
def test_tqdm_disable_is_obeyed(monkeypatch, capsys, value, is_shown):
    monkeypatch.setenv("TQDM_DISABLE", value)
    bar = progress.ProgressBar(2)
    bar.show(2, 0, 0)
    bar.close()
    assert bool(capsys.readouterr().err) == is_shown


def test_the_terminal_is_normal_after_ctrl_c(tmp_path):
    with batch(tmp_path) as terminal:
        terminal.press("\x03")
        terminal.wait_for_end()
        assert b"KeyboardInterrupt" in terminal.output
        assert_all_rows_scroll(terminal)


def test_the_terminal_is_normal_after_an_exception(tmp_path):
    with batch(tmp_path, "mistake") as terminal:
        (tmp_path / "end").touch()
        assert terminal.wait_for_end() == 1
        terminal.wait_for("LookupError: in the loop")
        assert_all_rows_scroll(terminal)


def test_a_night_adds_few_lines_to_a_log(monkeypatch, capsys):
    second, night_s = 0, 12 * 3600
    monkeypatch.setattr(progress, "monotonic", lambda: second)
    bar = progress.ProgressBar(night_s)
    for second in range(1, night_s + 1):
        bar.show(second, 3, 0)
    bar.close()
    log = capsys.readouterr().err
    assert 50 < log.count("\n") < 120
    assert not {"\r", "\x1b"} & {*log}
    assert "43200/43200, 3 failed [12:00:00<" in log.splitlines()[-1]


def test_without_tqdm_the_error_says_how_to_install_it(monkeypatch):
    monkeypatch.setitem(sys.modules, "tqdm.auto", None)
    with Executor(1) as executor, pytest.raises(ImportError, match=r"extra 'ui': .*install.*tqdm"):
        executor.map(abs, [1], progress=True)
