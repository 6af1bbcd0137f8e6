"""Each worker reads a form or a query by its own function, wherever it runs."""

from contextlib import closing, contextmanager

import httpx
import pytest

from balancer import Client
from tests.support.cluster import LaunchedCluster
from tests.support.ports import free_address, free_port
from tests.support.waiting import PATIENCE_S, wait_until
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
def test_a_remote_worker_reads_a_form_and_describes_its_function(tmp_path, options):
    address = free_address()
    pool = f'name = "remote"\nendpoints = ["{address}"]'
    with (
        cluster_of(tmp_path, pool) as (cluster, client),
        started(f"{HANDLERS}:store", *options, bind=address),
    ):
        cluster.wait_for_workers(1)
        # The answer stays JSON, whatever media type a remote worker names.
        assert client.post("/remote?copies=5", files=FORM).json() == CONVERTED
        wait_until(lambda: "Store a name." in client.get("/").text, what="the description")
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


def test_a_canary_and_the_stable_version_each_read_by_their_own_signature(tmp_path):
    shared = 'workers = 1\nroutes = ["store"]\nweight = 1'
    pools = [f'handler = "{HANDLERS}:{name}"\n{shared}' for name in ("store", "canary")]

    def answers(path, **options):
        both = [client.post(path, **options) for _ in pools]
        return {one.headers["X-Worker"]: one.text.strip().strip('"') for one in both}

    with cluster_of(tmp_path, *pools) as (cluster, client):
        cluster.wait_for_workers(2)
        expected = {"store-1": CONVERTED, "canary-1": repr([7, "false", 5.0])}
        assert answers("/store?name=007&public=false&copies=5") == expected
        assert answers("/store?copies=5", files=FORM) == expected


def test_a_handler_beside_a_task_answers_to_its_own_name_and_to_its_pools(tmp_path):
    named = f'handler = "{HANDLERS}:half"\nworkers = 1\nname = "quick"'
    task = f'handler = "{HANDLERS}:store"\nworkers = 1'
    with cluster_of(tmp_path, named, task) as (cluster, http), Client(cluster.address) as client:
        cluster.wait_for_workers(2)
        assert client.call.half(4) == http.post("/quick", json=4).json() == 2
        assert http.post("/half", json=4).json() == 2
