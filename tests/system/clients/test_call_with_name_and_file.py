"""``call --name`` finds a cluster, ``--file`` sends a file, and Tab completes the command line."""

import os
import subprocess
import sys

import pytest

from balancer import Cluster
from balancer.cli.help_texts import COMMANDS
from tests.support.ports import free_address
from tests.support.waiting import PATIENCE_S

NAME = f"files-{os.getpid()}"
COMMAND = [sys.executable, "-m", "balancer"]
CONTENT = bytes(range(256))


@pytest.fixture(scope="module")
def cluster():
    with Cluster("copy:copy", workers=1, name=NAME, bind=free_address()) as cluster:
        yield cluster


def call(*arguments, stdin=b""):
    env = {**os.environ, "CLUSTER_BIND": free_address()}
    command = [*COMMAND, "call", *arguments]
    return subprocess.run(command, input=stdin, env=env, capture_output=True, timeout=PATIENCE_S)


def test_the_bytes_of_a_file_arrive_and_return_unchanged(cluster, tmp_path):
    (tmp_path / "file").write_bytes(CONTENT)
    done = call("--name", NAME, "--file", tmp_path / "file")
    assert (done.returncode, done.stdout, done.stderr) == (0, CONTENT, b"")


def test_json_may_have_several_lines_and_come_from_the_standard_input(cluster):
    done = call("--name", NAME, "--json", "--file", "-", stdin=b"[\n1,\n2\n]")
    assert (done.returncode, done.stdout) == (0, b"[1,2]\n")


def test_an_error_stays_out_of_the_output(cluster):
    done = call("--name", NAME, "--route", "nothing", "--file", "-", stdin=CONTENT)
    assert (done.returncode, done.stdout) == (1, b"")
    assert b"404" in done.stderr


def test_an_unknown_name_is_refused_with_a_hint():
    done = call("--name", "thumbnail", "a")
    assert done.returncode == 1
    assert b"no cluster named 'thumbnail' answers" in done.stderr
    assert b"--route a function" in done.stderr


def completions(line, folder):
    """Return what the shell would offer, by the protocol of argcomplete's shell function."""
    line, output = f"failover-cluster {line}", folder / "completions"
    env = {**os.environ, "COMP_LINE": line, "COMP_POINT": str(len(line)), "_ARGCOMPLETE": "1"}
    env |= {"_ARGCOMPLETE_STDOUT_FILENAME": str(output), "_ARGCOMPLETE_IFS": "\n"}
    subprocess.run(COMMAND, env=env, cwd=folder, check=True, timeout=PATIENCE_S)
    return output.read_text().split()


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("", [*COMMANDS, "docsvc"]),
        ("docsvc --prel", ["--preload"]),
        ("check d", ["docsvc"]),
        ("restart --w", ["--wait"]),
        ("call --fi", ["--file"]),
        ("worker docsvc --bin", ["--bind"]),
        ("top --int", ["--interval"]),
        pytest.param(f"status --name {NAME}", [NAME], id="name"),
    ],
)
def test_tab_completes(cluster, tmp_path, line, expected):
    (tmp_path / "docsvc.py").touch()
    assert completions(line, tmp_path) == expected
