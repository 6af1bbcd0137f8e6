"""``on_empty = "answer"``, and exceptions in the list of ``batch()``, on each way to a worker."""

import signal

import pytest

from balancer import BadRequest, Client, Cluster, HandlerError, Unavailable
from tests.support import cluster as command_line
from tests.support.cluster import LaunchedCluster
from tests.support.http import HttpClient
from tests.support.machines.remote_worker import SECRET, Worker, cluster_for, wait_for_links
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S, wait_until

JOBS = "tests.system.handlers.empty_results"
EMPTY = [None, "", b""]
OPTIONS = {"on_empty": "answer", "timeout": PATIENCE_S}


def check_empty_results(client):
    for value in EMPTY:
        reply = client.send(value)
        assert (reply.status, reply.body, reply.attempts) == (200, value, 1)
        assert client.call(value, once=True) == value
        assert list(client.stream(value)) == [value]
    assert list(client.map(EMPTY * 40)) == EMPTY * 40


@pytest.mark.parametrize(
    ("handler", "options"),
    [
        ("echo", {"workers": 2}),
        ("echo", {"workers": 0}),
        ("echo_async", {"workers": 1, "batch_max": 8, "batch_budget": "1s"}),
        ("Mixed", {"workers": 1, "batch_max": 8}),
    ],
)
def test_empty_values_are_results(handler, options):
    with Cluster(f"{JOBS}:{handler}", **OPTIONS, **options) as cluster:
        check_empty_results(cluster)
        if handler != "echo_async":
            with pytest.raises(Unavailable):
                cluster.call("decline")


@pytest.mark.parametrize("secrets", [(SECRET,), ()], ids=["with a key", "without"])
def test_the_option_of_the_cluster_holds_for_a_worker_that_it_did_not_start(tmp_path, secrets):
    options = ("--on-empty", "answer", "--batch-max", "8", "--batch-budget", "1s")
    with (
        Worker(tmp_path, f"{JOBS}:echo", secrets) as worker,
        cluster_for(tmp_path, worker.address, *options, secrets=secrets) as cluster,
    ):
        wait_for_links(cluster, 1)
        check_empty_results(cluster.client)


def test_empty_values_of_methods_are_results():
    with Cluster(f"{JOBS}:Methods", workers=1, batch_max=8, **OPTIONS) as cluster:
        assert list(cluster.map.strip([" ", " a"] * 40)) == ["", "a"] * 40


@pytest.mark.parametrize("handler", ["note", "Notes"])
def test_work_without_a_result_is_done_once(tmp_path, handler):
    paths = [tmp_path / str(number) for number in range(30)]
    with Cluster(f"{JOBS}:{handler}", workers=2, batch_max=8, **OPTIONS) as cluster:
        assert list(cluster.map(map(str, paths))) == [None] * 30
    assert {path.read_text() for path in paths} == {"x"}


@pytest.mark.parametrize("workers", [0, 1])
def test_the_refusal_names_the_option(workers):
    with Cluster(f"{JOBS}:echo", workers=workers) as cluster:
        assert "--on-empty answer" in cluster.send(b"").error


def test_each_pool_has_its_own_choice_and_a_reload_changes_it(tmp_path):
    def write(for_all, for_first):
        first = f'name = "first"\nroutes = ["first"]\non_empty = "{for_first}"'
        second = 'name = "the-second"\nroutes = ["second"]'
        pools = [f'[[pool]]\nhandler = "{JOBS}:echo"\n{own}\n' for own in (first, second)]
        pools.append('[[pool]]\nhandler = "builtins:repr"\nroutes = ["first", "second"]\n')
        config.write_text(f'on_empty = "{for_all}"\n{"".join(pools)}')

    def results():
        return [http.post(path, None).json for path in ("/first", "/second")]

    config, http = tmp_path / "cluster.toml", HttpClient(free_port())
    write("next_worker", "answer")
    arguments = ("--config", str(config), "--http", f"127.0.0.1:{http.port}")
    printed = command_line.command_here(*arguments, "--print-config").stdout
    assert 'routes = ["first"]\non_empty = "answer"\n' in printed
    with LaunchedCluster(*arguments) as cluster, Client(cluster.address) as client:
        cluster.wait_for_log(f":{http.port}/")
        cluster.wait_for_workers(3)
        assert results() == [None, "None"]
        assert [http.post("/first", value).body.strip() for value in (None, "")] == [b"null", b'""']
        write("answer", "next_worker")
        cluster.launcher.send_signal(signal.SIGHUP)
        wait_until(lambda: results() == ["None", None])
        assert client.call(b"", route="second") == b""


def test_an_exception_in_the_list_is_the_error_of_its_request_alone():
    requests = ["a", "bad", "broken", "class", "decline", "b"] * 5
    with Cluster(f"{JOBS}:Mixed", workers=1, batch_max=8, batch_wait="50ms") as cluster:
        results = list(cluster.map(requests, return_exceptions=True))
        assert cluster.call("seen") == len(requests) + 1
        assert cluster.call("later") == "now"
    kinds = [str, BadRequest, HandlerError, HandlerError, Unavailable, str] * 5
    assert all(map(isinstance, results, kinds, strict=True)), results
    texts = ["a", "too odd", "KeyError: 'lost'", "ZeroDivisionError", "", "b"] * 5
    assert all(text in str(result) for text, result in zip(texts, results, strict=True))
