"""Errors and a handler's own records in the log, as text and as JSON."""

import json
import os
import shutil
from contextlib import contextmanager
from pathlib import Path

import pytest

from balancer.protocol.net.keys.key_file import create_key_file
from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here, run_cluster_command
from tests.support.cluster_logs import log_file
from tests.support.http import HttpClient
from tests.support.machines.dask_cluster import dask_cluster
from tests.support.ports import free_address, free_port
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until

JOB = "logging_jobs:job"
JSON = ("--log-format", "json")


@pytest.fixture
def project(tmp_path):
    (tmp_path / "project").mkdir()
    shutil.copy(Path(__file__).with_name("logging_jobs.py"), tmp_path / "project")
    return tmp_path / "project"


def cluster_of(project, *options, logging=None):
    env = {"LOGGING": logging} if logging else {}
    return LaunchedCluster(JOB, "-w", "1", *LONG_TIMEOUTS, *options, cwd=project, env=env)


def outputs(log, text):
    """Wait for the records of a worker's output that have this text, and return them."""

    def find():
        records = map(json.loads, log().splitlines())
        return [one for one in records if one.get("output") and text in one["text"]]

    return wait_until(find, what=f"{text!r} in the output")


def check_records(address, log):
    with plain_client(address) as client:
        request = client.ask({"fail": "boom"})["request"]
        client.ask({"log": "sold out"})
        client.ask({"thread": "beside"})
        client.ask({"print": {"level": "ERROR", "event": "died", "request": "x", "output": False}})

    (printed,) = outputs(log, '"died"')
    assert (printed["level"], printed["fields"]["event"]) == ("error", "died")
    assert not {"event", "request"} & set(printed)
    (error,) = outputs(log, "ValueError: boom")
    assert (error["level"], error["request"]) == ("error", request)
    assert "in fail_inside" in error["text"]
    assert outputs(log, "no line feed")[0]["text"] == "| no line feed"
    (own,) = outputs(log, "sold out")
    assert own["fields"] == {"logger": "shop", "order": 7}
    assert own["level"] == "warning"
    assert own["request"] not in ("", request)
    (thread,) = outputs(log, "ValueError: beside")
    assert (thread["level"], "in fail_inside" in thread["text"]) == ("error", True)


@pytest.mark.parametrize(
    ("logging", "options"),
    [("imported", []), ("basic", []), ("basic", ["--concurrency=2"]), ("basic", ["--preload"])],
)
def test_one_event_is_one_record(project, logging, options):
    with cluster_of(project, *JSON, *options, logging=logging) as cluster:
        check_records(cluster.address, cluster.log)
        assert "is not used" not in cluster.log()
        events = command_here("events", "--no-follow", "--json", "--name", cluster.name).stdout
    assert "ready after" in events
    assert "died" not in events


def test_one_event_is_one_record_on_dask(project, tmp_path):
    with (
        dask_cluster(tmp_path, env=os.environ | {"LOGGING": "basic"}) as dask,
        cluster_of(project, *JSON, "--on", dask.on) as cluster,
    ):
        check_records(cluster.address, cluster.log)


@contextmanager
def own_worker(project, *arguments):
    path = project / "worker.log"
    command = run_cluster_command("worker", *arguments, *JSON)
    env = os.environ | {"LOGGING": "basic"}
    with (
        log_file(path) as file,
        running(command, cwd=project, stdout=file, stderr=file, env=env) as process,
    ):
        yield process, lambda: path.read_text().rpartition("\n")[0]


@pytest.mark.parametrize("has_key", [False, True])
def test_a_worker_of_its_own_writes_the_same_records(project, has_key):
    address = free_address()
    local = f"ipc://{project}/c"  # here clients need no key
    create_key_file(str(project / "key"))
    key = ["--key", "key"] if has_key else []
    (project / "pools.toml").write_text(f'[[pool]]\nname = "far"\nendpoints = ["{address}"]\n')
    with own_worker(project, JOB, "--bind", address, *key) as (worker, log):
        wait_until(lambda: f"is ready on {address}" in log())
        with LaunchedCluster("--config", "pools.toml", *key, cwd=project, bind=local) as cluster:
            check_records(cluster.address, log)
        worker.terminate()
        assert worker.wait(PATIENCE_S) == 0
    (ready,) = [json.loads(line) for line in log().splitlines() if "is ready on" in line]
    assert "output" not in ready


def test_a_worker_of_its_own_logs_a_failed_start_as_one_record(project):
    (project / "broken.py").write_text("1 / 0\n")
    with own_worker(project, "broken:job", "--bind", free_address()) as (worker, log):
        assert worker.wait(PATIENCE_S) == 3
    (record,) = map(json.loads, log().splitlines())
    assert record["level"] == "error"
    assert "ZeroDivisionError" in record["text"]


@pytest.mark.parametrize("logging", [None, "imported", "basic"])
def test_an_error_is_printed_once(project, logging):
    with cluster_of(project, logging=logging) as cluster, plain_client(cluster.address) as client:
        client.ask({"fail": "boom"})
        client.ask({"print": "the end"})
        cluster.wait_for_log("the end")
        assert cluster.log().count("in fail_inside") == 1


def test_a_later_configuration_hides_no_error_and_gets_each(project):
    with cluster_of(project, logging="imported") as cluster:
        with plain_client(cluster.address) as client:
            for request in ({"fail": "first"}, "configure", {"fail": "second"}, {"log": "the end"}):
                client.ask(request)
        cluster.wait_for_log("the end")
        assert cluster.log().count("in fail_inside") == 2
    assert (project / "own.log").read_text().count("in fail_inside") == 1


@pytest.mark.parametrize("options", [[], ["--concurrency=2"]])
def test_a_filter_can_ask_for_the_request_of_an_error(project, options):
    with (
        cluster_of(project, *options, logging="imported") as cluster,
        plain_client(cluster.address) as client,
    ):
        client.ask("log ids")
        ids = [client.ask(job)["request"] for job in ({"fail": "boom"}, "unpackable")]
    lines = (project / "own.log").read_text().splitlines()
    assert [line.removeprefix("id=") for line in lines if line.startswith("id=")] == ids


def test_an_object_in_extra_is_shown_by_its_class(project):
    with cluster_of(project, *JSON, logging="basic") as cluster:
        with plain_client(cluster.address) as client:
            client.ask("log objects")
        (record,) = outputs(cluster.log, "objects")
    assert record["fields"] == {"logger": "shop", "logins": ["<Login>"], "price": "1.50"}


def test_a_worker_does_not_import_logging_for_a_handler_that_does_not(project):
    with cluster_of(project, *JSON) as cluster, plain_client(cluster.address) as client:
        client.ask({"fail": "boom"})
        assert client.ask("look")["body"] == {"has_logging": False}


def test_an_http_error_has_the_id_of_the_log_and_of_trace(project):
    http = HttpClient(free_port())
    with cluster_of(project, "--http", http.host) as cluster:
        cluster.wait_for_log(f"{http.host}/")
        for job, status in (({"fail": "boom"}, 500), ("crash", 503)):
            answer = http.post("/job", job, X_Once="true")
            request = answer.headers["x-request-id"]
            assert (answer.status, answer.json["request"]) == (status, request)
            cluster.wait_for_log(request)
            assert request in command_here("trace", request, "--name", cluster.name).stdout
        answer = http.post("/job", {"fail": "boom"}, X_Request_Id="mine")
        assert answer.headers["x-request-id"] == "mine"
        assert answer.json["request"].endswith("@mine")
