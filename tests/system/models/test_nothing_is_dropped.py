"""What a handler returns reaches its caller, or the log or the command says why not."""

import subprocess

import pytest

from balancer import Client, Cluster, HandlerError
from tests.support.cluster import LaunchedCluster, run_cluster_command

COMPLETE, ROWS = "tests.system.models.handlers:complete", "tests.system.models.rows:Rows"


@pytest.mark.parametrize("options", [(), ("--concurrency", "2")])
def test_a_generator_gives_what_it_returns_before_a_chunk_and_reports_a_later_value(options):
    with (
        LaunchedCluster(COMPLETE, "-w", "1", *options) as cluster,
        Client(cluster.address) as client,
    ):
        for returned, called, streamed in [("all", "all", ["all"]), (0, 0, [0]), (None, [], [])]:
            request = {"chunks": [], "returned": returned}
            assert (client.call(request), [*client.stream(request)]) == (called, streamed)
        assert client.send({"chunks": [], "returned": ""}).reason == "exhausted"
        assert client.call({"chunks": [1], "returned": None}) == [1]
        assert "dropped" not in cluster.log()
        late = {"chunks": [1], "returned": 2}
        assert [*client.stream(late)] == [1]
        cluster.wait_for_log("complete returned a value after its first chunk")
        assert client.call(late) == [1]
    assert cluster.log().count("that value is dropped") == 1


def late(request):
    yield 1
    return 2


def test_a_call_reports_a_dropped_value_too(capsys):
    with Cluster(f"{__name__}:late", workers=0) as cluster:
        assert cluster.call(0) == [1]
    assert "that value is dropped" in capsys.readouterr().err


def test_batch_may_return_whatever_yields_a_row_for_each_request():
    with Cluster(ROWS, workers=0) as cluster:
        assert (cluster.call("tensor"), cluster.call("range")) == ([1, 2], 7)
        for kind in ("scalar", "frame", "map", "set", "text", "tuple"):
            with pytest.raises(HandlerError, match="must return a list of results"):
                cluster.call(kind)


@pytest.mark.parametrize(("options", "lines"), [((), 1), (("--batch-max", "2"), 0)])
def test_the_start_says_once_that_batches_have_one_request(options, lines):
    with LaunchedCluster(ROWS, "-w", "2", *options) as cluster:
        cluster.wait_for_workers(2)
    assert cluster.log().count("set --batch-max") == lines


def test_call_points_to_json_for_a_text_that_reads_as_another_value():
    def call(*words):
        command = run_cluster_command("call", "--connect", cluster.address, *words)
        done = subprocess.run(command, capture_output=True, text=True, check=True)
        return done.stdout.split(), done.stderr.count("--json")

    with LaunchedCluster("workers.demo:echo", "-w", "1") as cluster:
        assert call("4", "[5]") == (["4", "[5]"], 1)
        assert call("four") == (["four"], 0)
        assert call("--json", "4") == (["4"], 0)
