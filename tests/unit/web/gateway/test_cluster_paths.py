"""Which URL paths follow from the pools of a cluster, and what an unknown path gets."""

import asyncio

import pytest

from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.gateway.http_response import Refusal
from tests.support.waiting import PATIENCE_S

LIMITS = {
    "deadline_s": 100,
    "wait_s": 30,
    "deadline_max_s": 300,
    "stream_idle_s": 30,
    "client_limit": 100,
    "max_body_bytes": 1000,
    "queue_limit_bytes": 1000,
    "has_only_local_workers": True,
}


def cluster(**routes):
    """Return the launcher's message for pools with these routes. None means "still starting"."""
    pools = [
        {"name": name, "descriptions": "", "routes": known or [], "is_ready": known is not None}
        for name, known in routes.items()
    ]
    return {"pools": pools, **LIMITS}


def test_the_only_pool_without_routes_has_the_root_and_its_name():
    assert list(ClusterPaths(cluster(resize=[])).all()) == ["/", "/resize"]


def test_a_path_is_served_if_any_route_matches_it():
    paths = ClusterPaths(cluster(wide=["image.*"], exact=["image.crop"]))
    assert [pool.name for pool in paths.all()["/image.crop"]] == ["exact"]
    assert paths.has("/image.blur")
    assert not paths.has("/text")


def test_an_unknown_path_gets_a_503_while_a_pool_starts_and_then_a_404():
    paths = ClusterPaths(cluster(a=["add"], b=None))
    assert paths.refusal("/crop").status == 503
    paths.update(cluster(a=["add"], b=["blur"]))
    refusal = paths.refusal("/crop")
    assert (refusal.status, refusal.body["paths"]) == (404, ["/add", "/blur"])


def test_requests_wait_for_the_routes_of_a_pool_that_starts():
    async def wait():
        paths = ClusterPaths(cluster(a=["add"], b=None))
        known, unknown = (asyncio.create_task(paths.wait_for(p, PATIENCE_S)) for p in ("/b", "/c"))
        await asyncio.sleep(0)
        assert not known.done()
        paths.update(cluster(a=["add"], b=["b"]))
        await known
        with pytest.raises(Refusal, match="there is no "):
            await unknown

    asyncio.run(wait())
