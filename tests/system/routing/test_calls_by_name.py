"""A call by name runs the function that it names, once, also with ``workers=0``."""

from urllib.parse import quote

import pytest

from balancer import Cluster, Unavailable
from balancer.errors import NoRoute
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import PATIENCE_S
from tests.support.web.gateway import gateway
from tests.system.routing import named_jobs as jobs

each_kind_of_cluster = pytest.mark.parametrize("workers", [0, 1])


@each_kind_of_cluster
def test_each_kind_of_call_reaches_only_the_handler_that_it_names(workers):
    pools = [{"handler": jobs.preview, "name": "pictures"}, jobs.delete]
    with Cluster(pools, workers=workers, timeout=PATIENCE_S) as cluster:
        calls = [
            lambda name, text: getattr(cluster.call, name)(text),
            lambda name, text: cluster.call(text, route=name),
            lambda name, text: cluster.function(name, once=True)(text),
            lambda name, text: getattr(cluster.submit, name)(text).result(),
            lambda name, text: "".join(getattr(cluster.map, name)([text])),
            lambda name, text: "".join(getattr(cluster.stream, name)(text)),
        ]
        for call in calls:
            assert call("delete", "a") == "deleted a"
            assert call("pictures", "a") == call("preview", "a") == "preview of a"
            with pytest.raises(NoRoute, match="the routes preview, pictures, delete:"):
                call("preveiw", "a")
            for name in "preview", "pictures":
                with pytest.raises(Unavailable):
                    call(name, "secret")
        assert cluster.call("secret") == "deleted secret"


@pytest.mark.parametrize("workers", [0, 2])
def test_an_empty_result_is_not_repeated_in_its_pool_or_by_a_canary(workers, tmp_path):
    pools = [{"handler": jobs.record, "weight": 1}] * 2
    results, runs = [None, "", b"", 1], tmp_path / "runs"
    with Cluster(pools, workers=workers, timeout=PATIENCE_S) as cluster:
        record = cluster.function(jobs.record, chunksize=2)
        assert [record(str(runs), result) for result in results] == results
        assert [*record.map([str(runs)] * 4, results)] == results
    assert len(runs.read_text().split()) == 8


@each_kind_of_cluster
def test_a_later_pool_of_the_name_is_asked_for_more(workers):
    pools = [{"handler": jobs.lookup, "routes": ["lookup"]}, jobs.Source]
    with Cluster(pools, workers=workers, timeout=PATIENCE_S) as cluster:
        lookup = cluster.function("lookup", chunksize=2)
        assert [*map(lookup, ["cached", "new"])] == ["from the cache", "from the source"]
        assert [*map(lookup, ["blank", "bare", "unknown"])] == ["", b"", None]
        assert [*lookup.map(["unknown", "bare", "bare"])] == [None, b"", b""]
        assert [*lookup.map(["new", "unknown"])] == ["from the source", None]
        assert [*lookup.map(["blank", "unknown"])] == ["", None]
        with pytest.raises(Unavailable, match="chunksize"):
            [*lookup.map(["blank", "new"])]


@pytest.mark.parametrize(
    "options", [{"workers": 0}, {"workers": 1}, {"workers": 1, "concurrency": 2}]
)
def test_a_function_runs_itself_and_no_namesake(options):
    with Cluster([jobs.Archive, jobs.Source], timeout=PATIENCE_S, **options) as cluster:
        assert cluster.function(jobs.Source.lookup)("new") == "from the source"
        assert cluster.function(jobs.Archive.lookup)("new") == "from the archive"
        with pytest.raises(NoRoute, match="is not the one from"):
            cluster.function(jobs.lookup)("new")


@pytest.mark.needs("httptools")
@pytest.mark.parametrize("others", [[], ["delete"]])
def test_a_functions_name_is_its_path_however_long(others):
    name = jobs.größe_of_the_monthly_report_for_a_customer.__name__
    handlers = [f"{jobs.__name__}:{one}" for one in (*others, name)]
    with gateway(*handlers, "-w", "1", *LONG_TIMEOUTS, workers=len(handlers)) as http:
        assert http.post(f"/{quote(name)}", "abc").json == 3
        assert http.post("/other", "abc").status == 404
