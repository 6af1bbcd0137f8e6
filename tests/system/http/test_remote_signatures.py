"""Forms and queries reach a function alike, wherever its worker runs and beside its canary."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import httpx
import pytest
import zmq

from balancer import Client
from tests.support.cluster import LaunchedCluster
from tests.support.ports import free_address, free_port
from tests.support.waiting import PATIENCE_S
from tests.support.worker_process import started

HANDLERS = "tests.system.http.versioned_handlers"
FORM = {"name": (None, "007"), "public": (None, "false")}
CONVERTED = repr(["007", False, 5])


@contextmanager
def cluster_of(folder, *pools):
    """Yield a cluster and an HTTP client. Its workers may still be starting."""
    (folder / "pools.toml").write_text("".join(f"[[pool]]\n{one}\n" for one in pools))
    host = f"127.0.0.1:{free_port()}"
    cluster = LaunchedCluster("--config", str(folder / "pools.toml"), "--http", host)
    cluster.start()
    with (
        closing(cluster),
        httpx.Client(base_url=f"http://{host}", trust_env=False, timeout=PATIENCE_S) as client,
    ):
        cluster.wait_for_log(f"on http://{host}/")
        yield cluster, client


@pytest.mark.gate_takes_every(2)
@pytest.mark.parametrize("options", [(), ("--concurrency", "2")])
def test_a_remote_worker_tells_its_signature(tmp_path, options):
    address = free_address()
    pool = f'name = "remote"\nendpoints = ["{address}"]'
    with (
        cluster_of(tmp_path, pool) as (_, client),
        started(f"{HANDLERS}:store", *options, bind=address),
    ):
        # The form comes before the worker is connected. The answer stays JSON.
        assert client.post("/remote?copies=5", files=FORM).json() == CONVERTED
        paths = client.get("/openapi.json").json()["paths"]
    assert [*paths] == ["/", "/remote"]
    assert paths["/remote"]["post"]["summary"] == "Store a name."


def test_a_remote_worker_answers_while_the_local_one_loads(tmp_path):
    address = free_address()
    pool = f'handler = "{HANDLERS}:store"\nworkers = 1\nendpoints = ["{address}"]\n'
    pool += f'env = {{ LOADS_UNTIL = "{tmp_path / "loaded"}" }}'
    with started(f"{HANDLERS}:store", bind=address), cluster_of(tmp_path, pool) as (_, client):
        assert client.post("/store", json=["007", False, 5]).json() == CONVERTED
        assert client.post("/store?copies=5", files=FORM).json() == CONVERTED
        (tmp_path / "loaded").touch()


def test_without_a_signature_a_query_is_refused_and_a_form_is_logged_once(tmp_path):
    address = free_address()
    pool = f'name = "remote"\nendpoints = ["{address}"]'
    with (
        zmq.Context() as context,
        context.socket(zmq.REP) as worker,
        ThreadPoolExecutor(1) as threads,
        cluster_of(tmp_path, pool) as (cluster, client),
    ):
        worker.linger, worker.rcvtimeo = 0, int(PATIENCE_S * 1000)
        worker.bind(address)
        cluster.wait_for_workers(1)
        refusal = client.post("/remote?copies=5", json=1)
        assert refusal.status_code == 400
        assert "no worker has reported the function's signature" in refusal.json()["error"]
        for _ in range(3):
            echo = threads.submit(lambda: worker.send(worker.recv()))
            answer = client.post("/remote?utm_source=a", files=FORM)
            assert answer.json() == {"name": "007", "public": "false"}
            echo.result()
        cluster.wait_for_log("passed as strings")
    assert cluster.log().count("passed as strings") == 1


def test_a_canary_keeps_the_signature(tmp_path):
    shared = 'workers = 1\nroutes = ["store"]\nweight = 1'
    pools = [f'handler = "{HANDLERS}:{name}"\n{shared}' for name in ("store", "canary")]
    with cluster_of(tmp_path, *pools) as (cluster, client):
        cluster.wait_for_workers(2)
        answers = [client.post("/store?copies=5", files=FORM) for _ in range(2)]
    assert {one.headers["X-Worker"] for one in answers} == {"store-1", "canary-1"}
    assert {one.text.strip().strip('"') for one in answers} == {CONVERTED}


def test_a_handler_beside_a_task_answers_to_its_own_name_and_to_its_pools(tmp_path):
    named = f'handler = "{HANDLERS}:half"\nworkers = 1\nname = "quick"'
    task = f'handler = "{HANDLERS}:store"\nworkers = 1'
    with cluster_of(tmp_path, named, task) as (cluster, http), Client(cluster.address) as client:
        cluster.wait_for_workers(2)
        assert client.call.half(4) == http.post("/quick", json=4).json() == 2
        assert http.post("/half", json=4).json() == 2
