"""A cluster whose pools still load, and a start that fails while other processes start."""

import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import balancer
from balancer import Client
from balancer.errors import ClusterFailed
from balancer.protocol.net.keys.key_file import create_key_file
from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S, wait_until

TRANSLATOR, SPEECH, PING = (
    f"tests.system.operations.slow_loading:{name}" for name in ("Translator", "Speech", "ping")
)
ECHO = "workers.demo:echo"


def loading(gate, *arguments: str) -> LaunchedCluster:
    return LaunchedCluster(*arguments, "-w", "1", *LONG_TIMEOUTS, env={"GATE": gate.path})


def check(cluster: LaunchedCluster) -> int:
    return command_here("status", "--check", "--name", cluster.name).returncode


@pytest.mark.parametrize("other", [PING, ECHO])
def test_a_request_waits_for_the_pool_that_may_have_its_route(other, gate):
    with loading(gate, other, SPEECH) as cluster, plain_client(cluster.address) as client:
        client.send(1, route="transcribe", timeout_ms=50)
        late = client.receive()
        assert (late["status"], "starting" in late["error"]) == (504, True)
        client.send(1, route="transcribe")
        wait_until(lambda: cluster.look()["queue"]["length"] == 1)
        gate.open()
        assert client.receive()["body"] == "transcribed"
        client.send(1, route="sing")
        assert client.receive()["status"] == 404


@pytest.mark.parametrize(
    ("handlers", "path", "answer"),
    [((SPEECH,), "/transcribe", "transcribed"), ((PING, TRANSLATOR), "/Translator", "translated")],
)
def test_a_path_of_a_pool_that_is_still_loading_gets_a_503(handlers, path, answer, gate):
    http = HttpClient(free_port())
    cluster = loading(gate, *handlers, "--http", http.host)
    cluster.start()
    try:
        cluster.wait_for_log(f"on http://{http.host}/")
        for refusal in (http.post(path, 1, X_Timeout="50ms"), http.get(path)):
            assert (refusal.status, refusal.headers["retry-after"]) == (503, "1")
            assert handlers[-1].rpartition(":")[2] in refusal.json["error"]
            assert refusal.json["may_have_run"] is False
        gate.open()
        assert http.post(path, 1).json == answer
        assert http.post("/sing", 1).status == 404
    finally:
        cluster.close()


def test_a_stop_answers_the_requests_that_wait_for_a_path(gate):
    http = HttpClient(free_port())
    arguments = (PING, SPEECH, "--http", http.host, "--stop-grace", "100ms")
    with loading(gate, *arguments) as cluster, http.connect() as waiting:
        waiting.sendall(f"POST /transcribe HTTP/1.1\r\nHost: {http.host}\r\n\r\n".encode())
        assert http.post("/ping", 1).json == "pong"  # so the earlier request has been read
        cluster.launcher.terminate()
        assert waiting.recv(12) == b"HTTP/1.1 503"


def test_the_probes_wait_for_every_pool_but_only_at_the_start(gate):
    page = HttpClient(free_port())
    with loading(gate, PING, TRANSLATOR, "--dashboard", page.host) as cluster:
        wait_until(lambda: page.get("/readyz").text.endswith("in these pools: Translator\n"))
        assert (page.get("/readyz").status, check(cluster)) == (503, 1)
        gate.open()
        wait_until(lambda: page.get("/readyz").status == 200)
        assert check(cluster) == 0
        gate.close()
        cluster.kill("Translator-1")
        wait_until(lambda: cluster.worker("Translator-1")["restarts"])
        assert check(cluster) == 0
        gate.open()


def write_pools(path: Path, *tables: str) -> str:
    path.write_text("".join(f"[[pool]]\n{table}\n" for table in tables))
    return str(path)


@pytest.mark.parametrize(("has_endpoint", "exit_code"), [(False, 0), (True, 1)])
def test_a_pool_of_endpoints_counts_for_the_probe_if_it_has_one(
    has_endpoint, exit_code, gate, tmp_path
):
    endpoints = [f"ipc://{tmp_path}/nobody"] * has_endpoint
    path = write_pools(tmp_path / "c.toml", f'handler = "{ECHO}"', f"endpoints = {endpoints}")
    with loading(gate, "--config", path) as cluster:
        assert check(cluster) == exit_code


def test_a_pool_that_a_reload_adds_queues_unknown_routes_until_its_start_fails(gate, tmp_path):
    path = write_pools(tmp_path / "c.toml", f'handler = "{PING}"')
    with (
        loading(gate, "--config", path) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
        ThreadPoolExecutor() as threads,
    ):
        write_pools(tmp_path / "c.toml", f'handler = "{PING}"', f'handler = "{SPEECH}"')
        cluster.launcher.send_signal(signal.SIGHUP)
        wait_until(lambda: len(cluster.look()["workers"]) == 2)
        reply = threads.submit(client.send, 1, route="transcribe")
        wait_until(lambda: cluster.look()["queue"]["length"] == 1)
        wait_until(lambda: check(cluster) == 0)
        (tmp_path / "error").write_text("no weights")
        (tmp_path / "error").rename(gate.path)
        assert reply.result().status in (404, 503)
        wait_until(lambda: client.send(1, route="sing").status == 404)


# --- Cluster ------------------------------------------------------------------------------------


def test_a_cluster_without_endpoints_returns_and_answers():
    with balancer.Cluster([{"name": "a", "endpoints": []}, {"name": "b", "endpoints": []}]) as made:
        assert made.send(1, timeout=0.05).status in (503, 504)


def test_a_cluster_of_endpoints_raises_if_it_cannot_start(tmp_path):
    pool = {"endpoints": [f"ipc://{tmp_path}/nobody"]}
    with pytest.raises(ClusterFailed, match=r"no worker was reached within 0\.1 s"):
        balancer.Cluster(pool, startup_timeout="100ms")
    with pytest.raises(ClusterFailed, match="missing"):
        balancer.Cluster(pool, bind=f"ipc://{tmp_path}/missing/clients")


# --- starts that fail ---------------------------------------------------------------------------


@pytest.mark.parametrize("beside", ["--http", "--dashboard", "--key", "dns"])
def test_a_misspelt_handler_ends_with_its_line_whatever_else_starts(beside, tmp_path):
    tables, arguments = ['handler = "math:sqrd"'], [beside, f"127.0.0.1:{free_port()}"]
    if beside == "--key":
        arguments[1] = str(tmp_path / "key")
        create_key_file(arguments[1])
    if beside == "dns":
        tables, arguments = [*tables, f'endpoints = ["dns://localhost:{free_port()}"]'], []
    cluster = LaunchedCluster(
        "--config", write_pools(tmp_path / "c.toml", *tables), "-w", "1", *arguments
    )
    cluster.start()
    exit_code = cluster.launcher.wait(PATIENCE_S)
    cluster.close()
    assert (exit_code, "Traceback" in cluster.log()) == (2, False)
    assert "did you mean 'sqrt'" in cluster.log().splitlines()[-1]
