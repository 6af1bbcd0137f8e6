"""In a cluster without routes, the name of a handler reaches no other handler."""

from typing import Any

import pytest

from balancer import Client, Cluster, ClusterError, Unavailable
from tests.support.cluster import LaunchedCluster
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.python.failing_jobs import Count, delete, preview

MODULE = "tests.system.python.failing_jobs"


@pytest.mark.parametrize("workers", [0, 1])
def test_each_kind_of_call_reaches_only_the_handler_that_it_names(workers: int) -> None:
    handlers: list[Any] = [delete, {"handler": preview, "name": "pictures"}, Count]
    with Cluster(handlers, workers=workers, timeout=PATIENCE_S) as cluster:
        assert cluster.call.preview("a") == "preview of a"
        assert cluster.submit.preview("a").result() == "preview of a"
        assert [*cluster.stream.preview("a")] == ["preview of a"]
        assert [*cluster.map.Count(["a", "bb"] * 20)] == [1, 2] * 20
        assert cluster.call("a") == cluster.call("a", route="other") == "deleted a"
        with pytest.raises(Unavailable):
            cluster.call.preview("secret")
        assert cluster.call.pictures("a") == "preview of a"
        with pytest.raises(AttributeError, match=r"no function 'picture'"):
            cluster.call.picture("a")


def test_a_misspelt_name_gets_a_404_in_each_kind_of_call() -> None:
    with Cluster([delete, preview], workers=1) as cluster, Client(cluster.address) as client:
        calls: list[Any] = [
            client.call.preveiw,
            lambda name: client.call.preveiw(name, once=True, id="1"),
            lambda name: client.submit.preveiw(name).result(),
            lambda name: [*client.map.preveiw([name])],
            lambda name: [*client.stream.preveiw(name)],
        ]
        for call in calls:
            with pytest.raises(ClusterError, match=r"404.*the handlers are delete, preview"):
                call("a")
            assert client.call("a", route="preveiw") == "deleted a"
        assert client.call.preview("a", once=True, id="1") == "preview of a"


def test_pools_with_weights_share_the_requests_whatever_their_route() -> None:
    pools = [{"handler": delete, "weight": 1}, {"handler": preview, "weight": 1}]
    with Cluster(pools, workers=0) as cluster:
        assert [*cluster.map("aa", route="preview")] == ["deleted a", "preview of a"]
        with pytest.raises(AttributeError, match=r"no function 'preview' .* with @task"):
            cluster.call.preview("a")


def test_the_log_names_only_the_first_ignored_route() -> None:
    with LaunchedCluster(f"{MODULE}:delete", f"{MODULE}:preview", "--access-log") as cluster:
        with Client(cluster.address, timeout=PATIENCE_S) as client:
            assert client.call.preview("a") == "preview of a"
            for route in ("prevew", "prevew", "other"):
                assert client.call("a", route=route) == "deleted a"
        wait_until(lambda: cluster.log().count("answered") == 4, what="the line of each request")
        (line,) = [line for line in cluster.log().splitlines() if "is ignored" in line]
        assert "'prevew'" in line
