"""The gateway as a process: it starts, dies and stops with its cluster, and loses no request."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from balancer import Cluster as EmbeddedCluster
from balancer.errors import ClusterFailed
from tests.http_gateway.load import run
from tests.http_gateway.running import API, Answer, Gateway, gateway
from tests.support.clients import plain_client
from tests.support.cluster import Cluster, run_cluster_command
from tests.support.ports import free_port
from tests.support.processes import is_alive
from tests.support.waiting import wait_until

MODULE = "tests.http_gateway.handlers"
FUNCTION = f"{MODULE}:echo_later"


def test_no_request_is_lost_while_workers_are_killed() -> None:
    figures = run(requests=3000, connections=32)
    assert figures.killed >= 3
    assert figures.attempts.total() > figures.attempts[1], "no request met a killed worker"
    assert (dict(figures.endings), figures.wrong) == ({"200": 3000}, 0)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
def test_requests_outlive_the_balancer(number: int) -> None:
    """Those that it had, and those that come before the next one listens."""
    with gateway(API, "-w", "3", workers=3) as running, ThreadPoolExecutor() as threads:
        open_ones = [threads.submit(running.post, "/sleep", 1) for _ in range(2)]
        wait_until(lambda: running.cluster.look()["totals"]["open"] == 2)
        os.kill(running.cluster.look()["cluster"]["balancer_pid"], number)
        open_ones += [threads.submit(running.post, "/sleep", 0) for _ in range(20)]
        assert {one.result(30).status for one in open_ones} == {200}


def test_a_request_that_must_run_once_does_not_outlive_the_balancer(tmp_path: Path) -> None:
    written = tmp_path / "written"
    with gateway(API, "-w", "1", workers=1) as running, ThreadPoolExecutor() as threads:
        asked = threads.submit(running.post, "/write_late", str(written), X_Once="true")
        wait_until(written.exists)
        os.kill(running.cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)
        answer = asked.result(30)
    assert (answer.status, answer.json["may_have_run"]) == (503, True)
    assert written.read_text() == "x"


def answers(running: Gateway) -> bool:
    try:
        return running.post("/", 1).status == 200
    except OSError:
        return False


def test_new_connections_wait_while_it_is_replaced() -> None:
    with gateway(FUNCTION, "-w", "2") as running:
        pid = running.pid()
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not is_alive(pid))
        assert running.post("/", 1).status == 200  # the connection waits for the next process
        launcher, pid = running.cluster.launcher, running.pid()
        launcher.kill()
        wait_until(lambda: not is_alive(pid), what="the end with the launcher")


def draining(running: Gateway) -> Answer | None:
    answer = running.post("/echo", 1, X_Timeout="300ms")
    return answer if answer.json["error"] == "the cluster is about to stop" else None


def test_a_cluster_that_stops_answers_what_it_has_accepted() -> None:
    with gateway(API, "-w", "1", workers=1) as running, ThreadPoolExecutor() as threads:
        accepted = threads.submit(running.post, "/sleep", 3)
        running.cluster.wait_for_holder()
        running.cluster.launcher.send_signal(signal.SIGTERM)
        running.cluster.wait_for_log("draining for at most")
        refused = wait_until(lambda: draining(running), what="a refusal by the gateway itself")
        assert not accepted.done()
        assert (refused.status, refused.json["reason"]) == (503, "draining")
        assert refused.headers["retry-after"] == "1"
        assert (accepted.result(10).status, accepted.result().json) == (200, 3)
        assert running.cluster.launcher.wait(10) == 0


def refuses_connections(running: Gateway) -> bool:
    try:
        running.connect().close()
    except ConnectionRefusedError:
        return True
    return False


def test_a_body_that_ends_after_the_cluster_is_refused() -> None:
    """Or its connection is closed, if that comes first."""
    with gateway(API, "-w", "1", workers=1) as running, running.connect() as connection:
        head = f"POST /echo HTTP/1.1\r\nHost: {running.host}\r\nContent-Length: 2\r\n\r\n"
        connection.sendall(head.encode() + b"1")
        assert running.post("/echo", 1).status == 200  # the gateway has read the head
        running.cluster.launcher.send_signal(signal.SIGTERM)
        wait_until(lambda: refuses_connections(running), what="the end of the listener")
        with contextlib.suppress(ConnectionError):
            connection.sendall(b"1")
            answer = connection.recv(1000)
            assert not answer or b"the cluster is about to stop" in answer


def test_a_stop_under_load_refuses_new_requests_until_it_ends() -> None:
    with gateway(FUNCTION, "-w", "2") as running:

        def ask_to_the_end() -> Counter[int]:
            statuses: Counter[int] = Counter()
            with contextlib.suppress(ConnectionError):  # nobody listens any more
                while True:
                    statuses[running.post("/", 1).status] += 1
            return statuses

        with ThreadPoolExecutor(8) as threads:
            asking = [threads.submit(ask_to_the_end) for _ in range(8)]
            wait_until(lambda: running.cluster.look()["totals"]["answered"] > 100)
            running.cluster.launcher.send_signal(signal.SIGTERM)
            statuses = sum((one.result(20) for one in asking), Counter())
        assert statuses[200] > 100
        assert set(statuses) <= {200, 503}


def test_paths_follow_a_reload(tmp_path: Path) -> None:
    file = tmp_path / "cluster.toml"
    pool = f'[[pool]]\nhandler = "{FUNCTION}"\nworkers = 1\n'
    file.write_text(pool)
    with gateway("--config", str(file), workers=1) as running:
        assert running.post("/echo_later", 1).json == 1
        assert running.post("/img/a", 1).json["paths"] == ["/", "/echo_later"]
        file.write_text(f'{pool}routes = ["img/*"]\n')
        running.cluster.launcher.send_signal(signal.SIGHUP)
        wait_until(lambda: running.post("/img/a", 1).status == 200, what="the new route")
        assert running.post("/echo_later", 1).json["paths"] == ["/img/*"]


def test_several_functions_have_a_path_each() -> None:
    """The name of its pool, or of the function if that is marked as a task."""
    handlers = ("workers.demo:server1", "workers.demo:server2", f"{MODULE}:named")
    with gateway(*handlers, "-w", "1", workers=3) as running:
        assert running.get("/nowhere").json["paths"] == ["/server1", "/", "/server2", "/named"]
        assert running.post("/server1", "hello").status == 200
        assert running.post("/server1", "world").json["reason"] == "exhausted"
        assert running.post("/server2", "world").status == 200
        assert running.post("/", "world").headers["x-worker"] == "server2-1"
        assert running.post("/named", 1).json == "named"


def test_a_pool_that_starts_slowly_delays_only_its_own_requests() -> None:
    port = free_port()
    slow = "tests.http_gateway.slow_start:late"
    with Cluster(slow, FUNCTION, "-w", "1", "--http", f"127.0.0.1:{port}") as cluster:
        running = Gateway(cluster, port)
        assert running.post("/echo_later", 1).json == 1
        assert cluster.worker("late-1")["state"] == "starting"
        with plain_client(cluster.address) as client, ThreadPoolExecutor() as threads:
            client.send(1, route="late")
            assert threads.submit(running.post, "/late", 1).result().json == "late"
            assert client.receive()["body"] == "late"
        assert running.post("/early", 1).status == 404


# --- starts that fail ---------------------------------------------------------------------------


def start(*arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    name, address = f"http-{os.getpid()}", f"tcp://127.0.0.1:{free_port()}"
    return subprocess.run(
        run_cluster_command(FUNCTION, "--name", name, "--bind", address, *arguments),
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        timeout=30,
    )


def test_a_taken_port_names_the_fix() -> None:
    with gateway(FUNCTION, "-w", "1", workers=1) as running:
        done = start("--http", running.host)
    assert done.returncode == 3
    fix = "another process uses this port; stop it, or choose another port with --http"
    assert f"cannot listen on {running.host}: {fix}" in done.stderr


@pytest.mark.parametrize("address", ["0.0.0.0:8000", "192.168.1.4:8000", "[::]:8000"])
def test_other_machines_are_not_let_in(address: str) -> None:
    done = start("--http", address)
    assert done.returncode == 2
    assert "refused" in done.stderr
    assert "127.0.0.1:8000" in done.stderr


def test_a_port_alone_names_the_fix() -> None:
    assert "'8000' names no host; write 127.0.0.1:8000" in start("--http", "8000").stderr


def test_missing_packages_are_named_in_one_line(tmp_path: Path) -> None:
    """The first Python has neither package, and says what to install."""
    site = tmp_path / "sitecustomize.py"
    site.write_text("import sys\nsys.modules['uvicorn'] = sys.modules['starlette'] = None\n")
    done = start("--http", f"127.0.0.1:{free_port()}", PYTHONPATH=str(tmp_path))
    assert done.returncode == 2
    (line,) = done.stderr.splitlines()
    assert f"{sys.executable} -m pip install starlette uvicorn" in line


# --- from Python --------------------------------------------------------------------------------


def test_a_cluster_in_a_program_has_it_too() -> None:
    port = free_port()
    with EmbeddedCluster(FUNCTION, workers=1, http=f"127.0.0.1:{port}"):
        running = Gateway(None, port)  # type: ignore[arg-type]
        wait_until(lambda: answers(running), what="answers")
        with pytest.raises(ClusterFailed, match="choose another port with --http"):
            EmbeddedCluster(FUNCTION, workers=1, http=f"127.0.0.1:{port}")
    assert json.dumps(answers(running)) == "false"
