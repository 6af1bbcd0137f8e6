"""A saved file replaces the workers: ``--reload`` on real clusters and real files."""

import contextlib
import os
import shutil
import subprocess
import sys
import sysconfig
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from balancer.launcher.reload.saved_files import source_folders
from balancer.protocol.control.runtime_directory import path_of
from tests.support.clients import asker
from tests.support.cluster import LaunchedCluster, command_here
from tests.support.ports import free_address
from tests.support.processes import PROJECT, is_alive, process_tree, python_path
from tests.support.waiting import PATIENCE_S, wait_until

ANSWER = "def answer(request):\n    return {!r}\n"
SLOW_START = """
import pathlib, time

class Answer:
    def setup(self):
        pathlib.Path("started").touch()
        wait_for("may_start")

    def __call__(self, request):
        if request == "wait":
            pathlib.Path("waiting").touch()
            wait_for("may_end")
        return {!r}

def wait_for(name):
    while not pathlib.Path(name).exists():
        time.sleep(0.02)
"""
SAVED = "saved: importing the handlers"


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A directory of a user, with a handler."""
    (tmp_path / "jobs.py").write_text(ANSWER.format("old"))
    return tmp_path


@pytest.fixture
def cluster(project: Path) -> Iterator[LaunchedCluster]:
    with watching(project, "jobs:answer", 1) as cluster:
        yield cluster


@contextlib.contextmanager
def watching(project: Path, handler: str, workers: int) -> Iterator[LaunchedCluster]:
    options = ["-w", str(workers), "--reload", "--try-timeout", "200s", "--deadline", "300s"]
    with LaunchedCluster(handler, *options, cwd=project) as cluster:
        cluster.wait_for_log("reload on save")
        cluster.wait_for_workers(workers)
        yield cluster


def save(project: Path, code: str, *, keeps_time: bool = False) -> None:
    """Replace jobs.py in one step. Otherwise the watcher might report the empty file, too."""
    file, draft = project / "jobs.py", project / "draft"
    draft.write_text(code)
    if keeps_time:
        shutil.copystat(file, draft)
    draft.replace(file)


def wait_for_answer(cluster: LaunchedCluster, answer: str) -> None:
    """Wait until every worker gives this answer."""

    def is_given() -> bool:
        with asker(cluster.address) as client:
            return {reply.fields.get("body") for reply in client.ask_at_once(8, 1)} == {answer}

    wait_until(is_given, what=f"the answer {answer!r}")


def test_a_save_brings_new_code_to_every_worker_and_loses_no_request(
    cluster: LaunchedCluster, project: Path
) -> None:
    """Python knows outdated bytecode by the file's size and the second in which it was saved. Both
    stay the same here."""
    assert command_here("scale", "answer", "2", "--name", cluster.name).returncode == 0
    cluster.wait_for_workers(2)
    before = {worker["pid"] for worker in cluster.look()["workers"]}
    with asker(cluster.address) as client:

        def is_reloaded() -> bool:
            replies = client.ask_at_once(4, 1)
            assert [(reply.status, reply.tried) for reply in replies] == [(200, [])] * 4
            return "reloaded: the new code runs in 2 workers" in cluster.log()

        assert client.ask(1).body == "old"
        save(project, ANSWER.format("new"), keeps_time=True)
        wait_until(is_reloaded)
        assert {reply.body for reply in client.ask_at_once(8, 1)} == {"new"}
    assert not before & {worker["pid"] for worker in cluster.look()["workers"]}


def test_a_setup_that_fails_is_shown_once(project: Path) -> None:
    """Only the new workers find that out, both at the same time."""
    broken = "class answer:\n    def setup(self):\n        1 / 0\n    def __call__(self, _): ...\n"
    with watching(project, "jobs:answer", 2) as cluster:
        cluster.wait_for_workers(2)
        before = process_tree(cluster.launcher.pid)
        save(project, broken)
        cluster.wait_for_log("reload stopped at answer-")
        # An error that comes after the next save is shown again.
        wait_until(lambda: process_tree(cluster.launcher.pid) <= before, what="both have failed")
        wait_for_answer(cluster, "old")
        save(project, ANSWER.format("new"))
        wait_for_answer(cluster, "new")
        log = cluster.log()
    assert (log.count("|     1 / 0"), log.count("reload stopped")) == (1, 1)
    assert "next attempt" not in log


def test_files_saved_together_are_one_reload(cluster: LaunchedCluster, project: Path) -> None:
    ignored = "notes.txt .#jobs.py jobs.py~ .venv/a.py .git/b.py __pycache__/c.py"

    def is_reported_together() -> bool:
        before = cluster.log().count(SAVED)
        for name in [*ignored.split(), *(f"part_{number:02}.py" for number in range(20))]:
            (project / name).parent.mkdir(exist_ok=True)
            (project / name).write_text("")
            if name == "part_09.py":
                time.sleep(0.02)  # long enough to split the group if the watcher does not wait
        wait_until(lambda: cluster.log().count(SAVED) > before, what="a report of saved files")
        line = [line for line in cluster.log().splitlines() if SAVED in line][before]
        return line.endswith(f" part_00.py, part_01.py, part_02.py and 17 more {SAVED}")

    # A pause of this process splits a group, and a pause of the watcher joins two.
    wait_until(lambda: all(is_reported_together() for _ in range(3)))


def test_a_save_during_a_reload_counts_too(project: Path) -> None:
    """At the second save the workers of the first one are still starting, and an old worker is busy
    until the end."""
    (project / "may_start").touch()
    (project / "jobs.py").write_text(SLOW_START.format("old"))
    with (
        watching(project, "jobs:Answer", 2) as cluster,
        asker(cluster.address) as client,
    ):
        held = client.send("wait")
        wait_until((project / "waiting").exists)
        (project / "may_start").unlink()
        (project / "started").unlink()
        save(project, SLOW_START.format("newer"))
        wait_until((project / "started").exists)
        save(project, SLOW_START.format("newest"))
        wait_until(lambda: cluster.log().count(SAVED) == 2)
        cluster.look()  # its answer comes after the start of the trial import
        wait_until(lambda: not pids_with(b"--check", cluster), what="the end of the trial import")
        cluster.look()  # and this one after the start of the reload
        (project / "may_start").touch()
        wait_for_answer(cluster, "newest")
        (project / "may_end").touch()
        assert client.reply(held).body == "old"


def test_a_broken_save_changes_nothing_and_a_good_one_brings_back_a_dead_worker(
    cluster: LaunchedCluster, project: Path
) -> None:
    save(project, "1 / 0\n")
    for text in ("reload refused", "ZeroDivisionError: division by zero", "    1 / 0"):
        cluster.wait_for_log(text)
    wait_for_answer(cluster, "old")
    assert cluster.log().count("    1 / 0") == 1
    cluster.kill("answer-1")
    cluster.wait_for_log("failed starts in a row")
    save(project, ANSWER.format("new"))
    wait_for_answer(cluster, "new")


def test_the_watcher_is_replaced_and_ends_with_the_launcher(
    cluster: LaunchedCluster, project: Path
) -> None:
    os.kill(pid_of_watcher(cluster), 9)
    wait_until(lambda: cluster.log().count("reload on save") == 2)
    save(project, ANSWER.format("new"))
    wait_for_answer(cluster, "new")
    watcher = pid_of_watcher(cluster)
    cluster.launcher.kill()
    cluster.launcher.wait()
    wait_until(lambda: not is_alive(watcher), what="the end of the watcher")
    shutil.rmtree(path_of(cluster.name), ignore_errors=True)


def test_a_watcher_that_starts_without_the_project_waits_for_it(
    cluster: LaunchedCluster, project: Path
) -> None:
    watcher = pid_of_watcher(cluster)
    shutil.rmtree(project)
    os.kill(watcher, 9)
    cluster.wait_for_log("back (pid")
    wait_for_answer(cluster, "old")
    project.mkdir()
    save(project, ANSWER.format("new"))
    wait_for_answer(cluster, "new")


def pid_of_watcher(cluster: LaunchedCluster) -> int:
    (pid,) = pids_with(b"balancer.launcher.reload.saved_files", cluster)
    return pid


def pids_with(argument: bytes, cluster: LaunchedCluster) -> list[int]:
    """The processes of the cluster that have this argument."""
    pids = []
    for pid in process_tree(cluster.launcher.pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has just ended
            if argument in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0"):
                pids.append(pid)
    return pids


def test_a_program_has_its_cluster_reloaded(project: Path) -> None:
    program = """
import logging, pathlib, time
import balancer, jobs
logging.basicConfig(level="INFO", filename="log")
limits = dict(try_timeout=200, deadline=300)
with balancer.Cluster(jobs.answer, workers=1, reload=True, **limits) as cluster:
    while "reload on save" not in pathlib.Path("log").read_text():
        time.sleep(0.05)
    pathlib.Path("jobs.py").write_text("def answer(request): return 'new'")
    while cluster.call(1) != "new":
        time.sleep(0.05)
    print("reloaded")
"""
    (project / "program.py").write_text(program)
    done = subprocess.run(
        [sys.executable, "program.py"],
        cwd=project,
        env={**os.environ, "PYTHONPATH": python_path(PROJECT)},
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
    )
    assert (done.stdout, done.stderr) == ("reloaded\n", "")


def test_without_watchfiles_one_line_says_what_to_install(project: Path) -> None:
    program = (
        "import sys; sys.modules['watchfiles'] = None\n"
        "from balancer.cli.main import main; sys.exit(main(sys.argv[1:]))"
    )
    done = subprocess.run(
        [sys.executable, "-c", program, "jobs:answer", "--reload", "--bind", free_address()],
        cwd=project,
        env={**os.environ, "PYTHONPATH": python_path(PROJECT)},
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
    )
    assert done.returncode == 2
    (line,) = done.stderr.splitlines()
    assert "the extra 'reload'; start without --reload" in line
    assert f"the missing package: {sys.executable} -m pip install 'watchfiles>=" in line


def test_installed_packages_are_not_watched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    here, library, packages = (tmp_path / name for name in ("here", "library", "site-packages"))
    for folder in (here / "inner", library, packages):
        folder.mkdir(parents=True)
    monkeypatch.chdir(here)
    installed = [sysconfig.get_path("stdlib"), sysconfig.get_path("purelib"), str(PROJECT)]
    import_path = [*installed, "inner", "absent", str(library), str(packages), os.__file__]
    assert source_folders(here, import_path) == [here, library]
