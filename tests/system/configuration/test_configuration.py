"""A cluster that cannot work says so in one line with the fix; handlers are found where one is."""

import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clients import plain_client
from tests.support.cluster import LaunchedCluster, run_cluster_command
from tests.support.ports import free_address
from tests.support.waiting import PATIENCE_S

JOBS = """
def handle(request):
    return ["handled", request]
"""


@pytest.fixture
def here(tmp_path: Path) -> Path:
    """A directory of the user's with a module of theirs."""
    (tmp_path / "jobs.py").write_text(JOBS)
    (tmp_path / "broken.py").write_text("def load():\n    raise OSError('no model file')\nload()\n")
    return tmp_path


def run_in(here: Path, *arguments: str) -> tuple[int, list[str]]:
    """The exit code and all lines that it printed."""
    name = f"test-configuration-{os.getpid()}"
    done = subprocess.run(
        run_cluster_command("--name", name, *arguments),
        cwd=here,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=PATIENCE_S,
    )
    return done.returncode, done.stdout.splitlines()


def complaint(here: Path, *arguments: str, exit_code: int = 2) -> str:
    """The one line that it printed."""
    code, lines = run_in(here, *arguments)
    assert (code, len(lines)) == (exit_code, 1), lines
    assert lines[0].startswith("run_cluster.py: error: ")
    return lines[0].removeprefix("run_cluster.py: error: ")


# --- what cannot work -----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("handler", "text"),
    [
        ("nowhere:handle", "there is no module 'nowhere' (looked in the current directory and"),
        ("jobs:handel", "there is no attribute 'handel', did you mean 'handle'?"),
        ("nowhere", "neither a command nor a handler"),
        ("jobs", "the module jobs defines no task: write @balancer.task"),
    ],
)
def test_an_unknown_handler_is_one_line_that_says_the_fix(
    here: Path, handler: str, text: str
) -> None:
    assert text in complaint(here, handler, "-w", "2", "--bind", free_address())


def test_one_unknown_handler_among_good_ones_is_exit_code_2(here: Path) -> None:
    code, lines = run_in(here, "jobs:handle", "nowhere:handle", "--bind", free_address())
    assert code == 2
    assert lines[-1].startswith("run_cluster.py: error: there is no module 'nowhere'")
    assert "Traceback" not in "\n".join(lines)


@pytest.fixture
def used_port() -> Iterator[str]:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        yield f"tcp://127.0.0.1:{taken.getsockname()[1]}"


def test_a_port_that_is_in_use_is_exit_code_3(here: Path, used_port: str) -> None:
    assert complaint(here, "jobs:handle", "-w", "1", "--bind", used_port, exit_code=3) == (
        f"cannot bind {used_port}: Address already in use; "
        "stop the process that uses the address, or give --bind another address"
    )


def test_a_socket_path_in_use_is_exit_code_3_and_is_not_replaced(here: Path) -> None:
    with socket.socket(socket.AF_UNIX) as taken:
        taken.bind(str(here / "socket"))
        taken.listen()
        address = f"ipc://{here}/socket"
        text = complaint(here, "jobs:handle", "-w", "1", "--bind", address, exit_code=3)
        assert text == f"{address} is in use: give --bind another path"
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(here / "socket"))


@pytest.mark.parametrize("workers", ["1", "2"])
def test_an_error_at_import_is_one_traceback_of_user_code_and_exit_code_1(
    here: Path, workers: str
) -> None:
    code, lines = run_in(here, "broken:handle", "-w", workers, "--bind", free_address())
    text = "\n".join(lines)
    assert code == 1
    assert text.count("Traceback (most recent call last)") == 1
    assert text.count("broken.py") == text.count('broken.py", line') == 2
    assert "importlib" not in text
    assert "exited with code" not in text, "its traceback has told already"
    assert 'run_cluster.py", line' not in text
    assert lines[-1] == (
        "run_cluster.py: error: no worker of pool 'handle' could start: OSError: no model file"
    )


# --- what works -----------------------------------------------------------------------------------


def test_a_folder_called_balancer_does_not_stop_the_cluster(here: Path) -> None:
    (here / "balancer").mkdir()
    for name in ("__init__", "__main__", "handler", "wire"):
        (here / "balancer" / f"{name}.py").write_text("raise SystemExit('the wrong package')\n")
    (here / "mine.py").write_text(
        "import balancer\n\ndef handle(request):\n    return balancer.current().attempt\n"
    )
    with (
        LaunchedCluster("mine:handle", "-w", "1", cwd=here) as cluster,
        plain_client(cluster.address) as client,
    ):
        assert client.ask("which?")["body"] == 1


def test_a_cluster_on_a_path_answers_there_and_leaves_nothing(here: Path) -> None:
    address = f"ipc://{here}/socket"
    with LaunchedCluster("jobs:handle", "-w", "1", cwd=here, bind=address) as cluster:
        assert (here / "socket").stat().st_mode & 0o077 == 0
        with plain_client(cluster.address) as client:
            assert client.ask(1)["body"] == ["handled", 1]
    assert not (here / "socket").exists()
