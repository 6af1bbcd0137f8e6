"""``replay`` runs a failed request again, from its cluster or from a file."""

import shutil
import subprocess
from pathlib import Path

import msgpack
import pytest
import zmq

from balancer import Client, ClusterError
from balancer.cli.replay.saved_request import read_file
from balancer.protocol.control.queries import ask
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here, run_cluster_command
from tests.support.clusters.steps import wait_until_all
from tests.support.waiting import PATIENCE_S, wait_until

CONFIG = """
[[pool]]
handler = "jobs"
workers = 2
env = { DIALECT = "lisp" }
"""
STORED = Path(__file__).with_name("stored") / "format1.request"
"""Never write this file again. For a new format, add a file."""


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    shutil.copy(Path(__file__).with_name("replayed_jobs.py"), folder / "jobs.py")
    (folder / "cluster.toml").write_text(CONFIG)
    return folder


@pytest.fixture(scope="module")
def started(project):
    arguments = "--config", "cluster.toml", "--ejection", "off", *LONG_TIMEOUTS
    with LaunchedCluster(*arguments, cwd=project) as cluster:
        yield cluster


@pytest.fixture
def cluster(started, project):
    (project / "repaired").unlink(missing_ok=True)
    wait_until_all(started, "idle")
    return started


@pytest.fixture
def client(cluster):
    with Client(cluster.address, timeout=PATIENCE_S) as connected:
        yield connected


def replay(*words, cwd, typed=""):
    command = run_cluster_command("replay", *map(str, words))
    options = {"capture_output": True, "text": True, "timeout": PATIENCE_S}
    return subprocess.run(command, cwd=cwd, input=typed, **options)


def failure_of(call, *arguments, **options):
    with pytest.raises(ClusterError) as caught:
        call(*arguments, **options)
    return caught.value.reply.request


def test_a_crash_is_debugged_saved_and_replayed_after_its_repair(
    cluster, client, project, tmp_path
):
    data, name = bytes(range(256)) * 6000, ("--name", cluster.name)
    request = failure_of(client.function("parse"), data)
    hint = f"replay {request} --name {cluster.name}"
    assert "SIGSEGV in parse (jobs.py:" in cluster.wait_for_log(hint)
    wait_until(lambda: hint in command_here("trace", request, *name).stdout)

    stopped = replay(request, "--pdb", *name, cwd=tmp_path, typed="p len(data)\nq\n")
    assert stopped.stderr.startswith("this is a real run")
    assert "-> size = len(data)\n(Pdb) 1536000" in stopped.stdout

    saved, upload = tmp_path / "bad.request", tmp_path / "bad.bin"
    assert command_here("replay", request, "--save", str(saved), *name).returncode == 0
    assert command_here("replay", str(saved), "--save", str(upload), "--upload").returncode == 0
    assert (upload.read_bytes(), saved.stat().st_mode & 0o777) == (data, 0o600)
    assert b"lisp" not in saved.read_bytes()
    assert "exists" in command_here("replay", request, "--save", str(upload), *name).stderr

    (project / "repaired").touch()
    assert replay(request, *name, cwd=tmp_path).stdout == "'1536000 bytes as lisp'\n"
    assert replay(saved, cwd=project).stdout == "'1536000 bytes as None'\n"


def test_an_exception_stops_the_debugger_with_the_converted_arguments(cluster, tmp_path):
    with zmq.Context() as context, context.socket(zmq.REQ) as plain:
        plain.connect(cluster.address)
        plain.send_multipart([msgpack.packb({"route": "divide"}), msgpack.packb(0.0)])
        assert plain.poll(PATIENCE_S * 1000)
        request = msgpack.unpackb(plain.recv())["request"]
    done = replay(request, "--pdb", "--name", cluster.name, cwd=tmp_path, typed="p number\nq\n")
    assert (done.returncode, "ZeroDivisionError" in done.stderr) == (1, True)
    assert "-> return 12 // number\n(Pdb) 0\n" in done.stdout


def test_a_stream_that_fails_after_its_first_chunk_is_replayed(cluster, client, tmp_path):
    request = failure_of(list, client.stream(0, route="count"))
    done = replay(request, "--name", cluster.name, cwd=tmp_path)
    assert (done.returncode, done.stdout, "ZeroDivisionError" in done.stderr) == (1, "1\n", True)


def answer_to(cluster, op, **fields):
    def answer():
        reply = ask(cluster.name, op, PATIENCE_S, **fields)
        return "error" not in reply and reply  # The balancer may be paused.

    return wait_until(answer)


def kept(cluster, request):
    found = answer_to(cluster, "failed", request=request, offset=0)["found"]
    return found and found["failure"]


def test_a_timeout_is_kept_and_a_request_with_once_is_not(cluster, client):
    assert kept(cluster, failure_of(client.call, 1, route="hang")) == "timeout"
    assert kept(cluster, failure_of(client.call, 0, route="divide", once=True)) is None


@pytest.mark.parametrize(("number", "failure"), [(-1, "crash"), (0, "exception"), (1, None)])
@pytest.mark.parametrize("route", ["divide", "count"])
def test_a_request_whose_caller_has_left_is_kept_if_it_fails(cluster, gate, route, number, failure):
    def latest():
        return answer_to(cluster, "trace", last=1, failed=True)["requests"]

    before = [one["request"] for one in latest()]
    with zmq.Context() as context, context.socket(zmq.REQ) as plain:
        plain.connect(cluster.address)
        payload = {"number": number, "gate": gate.path}
        header = {"route": route, **({"hello": True, "stream": "s"} if route == "count" else {})}
        plain.send_multipart([msgpack.packb(header), msgpack.packb(payload)])
        if route == "count":
            assert plain.poll(PATIENCE_S * 1000)
            plain.recv()
            plain.send_multipart([msgpack.packb({"hello": True, "next": "s"}), b"\xc0"])
        else:
            cluster.wait_for_holder()
    [trace] = wait_until(lambda: [one for one in latest() if one["request"] not in before])
    assert (trace["state"], kept(cluster, trace["request"])) == ("gone", None)
    gate.open()
    wait_until_all(cluster, "idle")
    wait_until(lambda: kept(cluster, trace["request"]) == failure)


def test_the_stored_file_of_format_1_runs(cluster, project):
    (project / "repaired").touch()
    assert replay(STORED, cwd=project).stdout == "'9 bytes as None'\n"


@pytest.mark.parametrize("handler", ["os:system", "jobs:system", "jobs:os.system", "pytest:main"])
def test_a_file_runs_no_foreign_function_unless_the_user_names_it(project, tmp_path, handler):
    payload = msgpack.packb(f"touch {tmp_path}/ran")
    saved = read_file(STORED)._replace(handler=handler, route=None, payload=payload)
    (path := tmp_path / "foreign.request").write_bytes(saved.to_bytes())
    done = replay(path, cwd=project)
    assert (done.returncode, "--handler" in done.stderr) == (2, True)
    assert not (tmp_path / "ran").exists()
    if handler == "os:system":
        replay(path, "--handler", handler, cwd=project)
        assert (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (lambda data: data[:-1], "is damaged"),
        (lambda data: data[:-1] + b"?", "is damaged"),
        (lambda data: data.replace(b"\n", b"\r\n"), "is no saved request"),
        (lambda data: b"", "is no saved request"),
        (lambda data: data.replace(b"request 1", b"request 2"), "has format 2"),
        (lambda data: read_file(STORED)._replace(route=5).to_bytes(), "is damaged"),
    ],
)
def test_a_damaged_or_foreign_file_is_refused(tmp_path, change, error):
    (path := tmp_path / "bad.request").write_bytes(change(STORED.read_bytes()))
    done = command_here("replay", str(path), "--save", str(tmp_path / "copy"))
    assert (done.returncode, error in done.stderr) == (2, True)
