"""The command line, as a person meets it: exit code, stdout and stderr."""

import json
import os
import re
import socket
import subprocess
import sys
import threading
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from balancer.cli import cluster_commands
from balancer.cli.arguments import VERSION
from balancer.cli.cluster_commands import not_running, show_status, stop
from balancer.cli.help_texts import COMMANDS, COMMON_OPTIONS
from balancer.cli.main import main
from balancer.config.cluster import Config
from balancer.config.options import OPTIONS
from balancer.control import runtime_directory
from balancer.control.channel import listen
from balancer.control.runtime_directory import RuntimeDirectory
from balancer.text.run_and_install_commands import TO_TYPE
from tests.support.cluster import command_here
from tests.support.fakes.statuses import status, worker
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S


def run(*arguments: str, **environ: str) -> tuple[int, str, str]:
    """Exit code, stdout and stderr of a command with these variables."""
    clean = {name: value for name, value in os.environ.items() if not name.startswith("CLUSTER_")}
    with patch.dict(os.environ, clean | environ, clear=True):
        done = command_here(*arguments)
    return done.returncode, done.stdout, done.stderr


def refusal(capsys: pytest.CaptureFixture[str], *arguments: str) -> str:
    """The one line with which the arguments are refused, without its beginning."""
    assert main(list(arguments)) == 2
    shown = capsys.readouterr()
    assert shown.out == ""
    assert shown.err.startswith("run_cluster.py: error: ")
    assert shown.err.count("\n") == 1
    return shown.err.removeprefix("run_cluster.py: error: ").rstrip("\n")


# --- help, version, configuration --------------------------------------------------------------


def test_version_is_that_of_the_package() -> None:
    project = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]
    assert project["version"] == VERSION
    code, shown, errors = run("--version")
    assert (code, shown.split(",")[0].rstrip(), errors) == (0, f"{project['name']} {VERSION}", "")


def test_help_names_every_option_with_its_default_and_every_command() -> None:
    code, shown, errors = run("--help", COLUMNS="1000")
    assert (code, errors) == (0, "")
    for option in OPTIONS:
        assert option.flag in shown
        assert f"{option.help} (default: {option.shown_default})" in shown
    # From 3.13 on, the value is shown once.
    assert re.search(r" -w( N\|MIN\.\.MAX)?, --workers N\|MIN\.\.MAX\s", shown)
    assert "--no-restart" in shown
    for command in COMMANDS:
        assert re.search(rf"^  {command} .*  [a-z]+ ", shown, re.M), command


def test_help_has_examples_then_common_options_then_commands_then_all_options() -> None:
    _, shown, _ = run("--help")
    headings = re.findall(r"^(\w+).*:$", shown, re.M)
    assert headings[:3] == ["examples", "common", "commands"]
    assert headings[3:8] == ["cluster", "workers", "network", "web", "logs"]


def test_help_shows_a_dozen_common_options_by_topic() -> None:
    _, shown, _ = run("--help")
    common = shown.partition("\ncommon options")[2].partition("\n\n")[0]
    assert re.findall(r"^  (\w+)", common, re.M) == list(COMMON_OPTIONS)
    metavars = {option.short_flag or option.flag: option.kind.metavar for option in OPTIONS}
    found = re.findall(r"  (-[\w-]+) ?(\S*)  ", common)
    assert len(found) == 12
    for flag, metavar in found:
        assert metavars[flag].startswith(metavar), flag
        assert bool(metavar) == bool(metavars[flag]), flag


@pytest.mark.parametrize(
    ("flag", "text"),
    [
        ("--try-timeout", "setting it, even to its default, turns overtime off"),
        ("--hang-kill-after", "a slow worker is replaced"),
        ("--hang-kill-after", "with overtime once no client waits for it"),
    ],
)
def test_the_help_of_a_time_limit_says_how_it_relates_to_overtime(flag: str, text: str) -> None:
    _, shown, _ = run("--help", COLUMNS="1000")
    assert re.search(rf"^  {flag} DURATION\s+.*{text}", shown, re.M)


def test_help_fits_into_80_columns_but_for_the_fixed_texts() -> None:
    _, shown, _ = run("--help", COLUMNS="80")
    assert max(map(len, shown.splitlines())) <= 92


@pytest.mark.parametrize("command", ["check", "status", "stop"])
def test_each_command_has_its_help(command: str) -> None:
    code, shown, _ = run(command, "--help")
    assert code == 0
    assert "--name NAME" in shown
    assert ("--json" in shown) == (command == "status")


def test_printed_configuration_can_be_fed_back(tmp_path: Path) -> None:
    code, printed, _ = run(
        "a:run", "-w", "3", "b:run", "--deadline=5s", "--no-restart", "--print-config"
    )
    assert code == 0
    path = tmp_path / "cluster.toml"
    path.write_text(printed)
    assert run("--config", str(path), "--print-config") == (0, printed, "")
    assert 'deadline = "5s"' in printed
    assert "restart = false" in printed
    assert printed.count("workers = 3") == 2


def test_the_environment_is_read() -> None:
    code, printed, _ = run("--print-config", CLUSTER_HANDLERS="a:b", CLUSTER_STRIKES="9")
    assert code == 0
    assert "strikes = 9" in printed
    assert 'handler = "a:b"' in printed


def test_the_last_of_two_switches_counts(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--no-restart", "--restart", "--print-config"]) == 0
    assert "restart = true" in capsys.readouterr().out


def test_a_closed_stdout_gives_exit_code_1_and_no_traceback() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    program = [sys.executable, "run_cluster.py", "--print-config"]
    done = subprocess.run(
        program, cwd=PROJECT, stdout=writer, stderr=subprocess.PIPE, text=True, timeout=PATIENCE_S
    )
    os.close(writer)
    assert (done.returncode, done.stderr) == (1, "")


# --- refusals ----------------------------------------------------------------------------------


def test_a_bad_configuration_is_one_line_and_exit_code_2() -> None:
    assert run("--try-timeout", "60s", "--deadline", "30s") == (
        2,
        "",
        "run_cluster.py: error: try_timeout (60s) must be shorter than deadline (30s): "
        "raise --deadline or lower --try-timeout\n",
    )


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (
            ["statsu"],
            "is neither a command nor a handler (module:attribute); did you mean 'status'?",
        ),
        (
            ["jobs"],
            "'jobs' is neither a command nor a handler (module:attribute), for example work",
        ),
        (["jobs.py"], "; write jobs:FUNCTION, with the name of a function in that file"),
        (["./shop/jobs.py"], "; write shop.jobs:FUNCTION"),
        (["my-jobs.py"], "(module:attribute), for example"),
        (["/srv/jobs.py"], "(module:attribute), for example"),
        (["--try-timeout", "12m"], "raise --deadline and --deadline-max (300s), or lower --try-"),
        (["--try-timeout", "5m"], "raise --deadline and --deadline-max (300s), or lower --try-"),
        (["--try-timeout", "12m", "--deadline-max", "1h"], "raise --deadline or lower --try-"),
        (["health"], "status --check"),
        (["shop.jobs.resize"], "did you mean 'shop.jobs:resize'?"),
        (["atop"], "(module:attribute), for example"),
        (["a:b", "status"], f"'status' must be the first word: {TO_TYPE} status [options]"),
        (["a:"], "HANDLER: 'a:' is not a handler"),
        (["a:b,a:c"], "HANDLER: 'a:b,a:c' is not a handler; give each as an argument"),
        (["--try-timout", "3s"], "unknown option '--try-timout'; did you mean '--try-timeout'?"),
        (["--try-timout=3s"], "unknown option '--try-timout'; did you mean '--try-timeout'?"),
        (["--port", "80"], "unknown option '--port'; write --bind tcp://HOST:PORT"),
        (["--health=80"], "unknown option '--health'; --dashboard HOST:PORT serves /healthz"),
        (["--dead", "3s"], "unknown option '--dead'"),
        (["--weight=3"], "weight belongs to one pool; write it below a line [[pool]] in a file"),
        (["--deadline"], f"argument --deadline: expected one argument (see {TO_TYPE} --help)"),
        (["--deadline", "soon"], "--deadline: 'soon' is not a duration"),
        (
            ["--bind", "tcp://0.0.0.0:1"],
            "refused: 'tcp://0.0.0.0:1' would open the cluster",
        ),
        (["-w0"], "--workers: '0' is out of range"),
        (["--config", "no\n.toml"], "cannot read no\\n.toml: No such file or directory"),
        (["status", "--jsn"], "unrecognized arguments: --jsn"),
        (["stop", "now"], "unrecognized arguments: now"),
        (["stop", "--name", "../x"], "--name: '../x' is not a name"),
    ],
)
def test_bad_arguments_are_refused_in_one_line(
    capsys: pytest.CaptureFixture[str], arguments: list[str], reason: str
) -> None:
    assert reason in refusal(capsys, *arguments)


@pytest.mark.parametrize(
    ("arguments", "module", "extra"),
    [
        (["--http", "127.0.0.1:8000"], "uvicorn", "web"),
        (["--app", "main:app"], "httptools", "web"),
        (["--dashboard", "127.0.0.1:8080"], "starlette", "web"),
        (["--on", "dask://127.0.0.1:8786"], "distributed", "dask"),
    ],
)
def test_a_missing_extra_is_named(
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    arguments: list[str],
    module: str,
    extra: str,
) -> None:
    monkeypatch.setitem(sys.modules, module, None)
    reason = refusal(capsys, *arguments)
    assert f"needs the extra failover-cluster[{extra}]; start without {arguments[0]}," in reason
    assert f" {module} " in reason


def test_a_python_without_our_packages_is_told_what_to_do(tmp_path: Path) -> None:
    program = [sys.executable, "-S", "run_cluster.py", "--bind", f"ipc://{tmp_path}/socket"]
    done = subprocess.run(program, cwd=PROJECT, capture_output=True, text=True, timeout=PATIENCE_S)
    errors = done.stderr
    assert (done.returncode, done.stdout) == (2, "")
    assert errors.count("\n") == 1
    assert "has no pyzmq and no msgpack: python3 -m venv .venv && .venv/bin/pip install" in errors


# --- imports -----------------------------------------------------------------------------------


def test_nothing_slow_is_imported_before_the_launcher_spawns() -> None:
    slow = "{'zmq', 'msgpack', 'asyncio', 'json', 'tomllib', 'difflib', 'logging', 'socket'}"
    load = "import balancer.cli.main as main; main.load({}, (), {})"
    code = f"import sys; old = set(sys.modules); {load}; print({slow} & set(sys.modules) - old)"
    done = subprocess.run([sys.executable, "-c", code], cwd=PROJECT, capture_output=True, text=True)
    assert (done.stdout, done.stderr) == ("set()\n", "")


# --- commands ----------------------------------------------------------------------------------


@contextmanager
def cluster(name: str, **replies: Mapping[str, Any]) -> Iterator[None]:
    """Something that answers the commands as a launcher of this name does, until it is told to
    stop: then it is gone."""
    directory = RuntimeDirectory(name)
    listener = listen(name)
    listener.settimeout(PATIENCE_S)
    answering = threading.Thread(target=answer_until_stopped, args=(listener, replies))
    answering.start()
    try:
        yield
    finally:
        listener.close()
        answering.join()
        directory.close()


def answer_until_stopped(listener: socket.socket, replies: Mapping[str, Mapping[str, Any]]) -> None:
    op = ""
    while op != "stop" and replies:
        connection, _ = listener.accept()
        with connection, connection.makefile("rwb") as stream:
            op = json.loads(stream.readline())["op"]
            stream.write(json.dumps({"op": op, **replies[op]}).encode() + b"\n")
            replies = {key: reply for key, reply in replies.items() if key != op}
    listener.close()


def test_status_of_a_running_cluster(capsys: pytest.CaptureFixture[str]) -> None:
    snapshot = status(worker("server1-1", served=5))
    name = f"cli-{os.getpid()}"
    with cluster(name, status=snapshot):
        assert main(["status", "--name", name]) == 0
    shown = capsys.readouterr().out
    assert shown.startswith("cluster default  running  tcp://127.0.0.1:5555")
    assert "\nserver1-1  idle " in shown


@pytest.mark.parametrize(
    ("state", "options", "exit_code"),
    [("busy", ["--check"], 0), ("starting", ["--check"], 1), ("starting", [], 0)],
)
def test_a_probe_learns_by_the_exit_code_whether_a_worker_can_answer(
    state: str, options: list[str], exit_code: int
) -> None:
    name = f"cli-{os.getpid()}"
    with cluster(name, status=status(worker("a-1", state=state))):
        assert main(["status", "--name", name, *options]) == exit_code


def test_stop_waits_until_the_cluster_is_gone(capsys: pytest.CaptureFixture[str]) -> None:
    name = f"cli-{os.getpid()}"
    with cluster(name, stop={}):
        assert main(["stop", "--name", name]) == 0
    assert capsys.readouterr().out == f"cluster {name!r} stopped\n"


@pytest.mark.parametrize("command", ["status", "stop"])
def test_without_a_cluster_a_command_says_how_to_start_one(command: str) -> None:
    name = f"nobody-{os.getpid()}"
    exit_code, output, error = run(command, CLUSTER_NAME=name)
    assert (exit_code, output) == (1, "")
    how = rf"; start one with: {re.escape(TO_TYPE)} \[HANDLER\] --name {name}"
    # Other tests may have some at the same time.
    assert re.fullmatch(
        f"no cluster named {name!r} is running({how}|; choose another with --name: .+)\n", error
    )


@pytest.mark.parametrize(("name", "option"), [(Config().name, ""), ("shop", " --name shop")])
def test_the_command_that_starts_the_first_cluster_has_a_name_only_if_it_needs_one(
    name: str, option: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_commands, "hidden_directory_of", lambda name: None)
    monkeypatch.setattr(cluster_commands, "other_user_of", lambda name: None)
    monkeypatch.setattr(cluster_commands, "running_names", list)
    assert not_running(name).endswith(f"; start one with: {TO_TYPE} [HANDLER]{option}")


def test_the_cluster_of_another_user_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runtime_directory, "_TMP", str(tmp_path))
    (tmp_path / "failover-cluster-x" / "shop").mkdir(parents=True)
    user = re.escape((tmp_path / "failover-cluster-x").owner())
    assert re.search(f"but one of {user}: .* sudo -u '{user}'$", not_running("shop"))
    assert "but one of" not in not_running("other")


def test_a_cluster_name_without_its_option_gets_a_hint(capsys: pytest.CaptureFixture[str]) -> None:
    complaint = "unrecognized arguments: blue; did you mean --name blue?"
    assert refusal(capsys, "status", "blue") == f"{complaint} (see {TO_TYPE} status --help)"


def test_status_as_json_is_the_stable_format(capsys: pytest.CaptureFixture[str]) -> None:
    snapshot = status(worker("server1-1", why="\x1b[2J"))
    asked = []

    def ask(name: str, op: str) -> dict[str, Any]:
        asked.append((name, op))
        return {"op": op, **snapshot}

    with patch.object(cluster_commands, "ask", ask):
        assert show_status("blue", True) == 0
    shown = capsys.readouterr().out
    assert json.loads(shown) == snapshot
    assert "\x1b" not in shown
    assert asked == [("blue", "status")]


def test_stop_reports_a_cluster_that_does_not_end(capsys: pytest.CaptureFixture[str]) -> None:
    waited_s = []

    def wait_until_gone(name: str, timeout_s: float) -> bool:
        waited_s.append(timeout_s)
        return False

    def ask(name: str, op: str) -> dict[str, Any]:
        return {"op": op, "drain_timeout_s": 60.0}

    with patch.multiple(cluster_commands, ask=ask, wait_until_gone=wait_until_gone):
        assert stop("blue") == 1
    assert capsys.readouterr().err == (
        "run_cluster.py: error: cluster 'blue' is still stopping after 75s\n"
    )
    assert waited_s == [75.0]
