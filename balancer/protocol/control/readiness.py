"""Tell from a cluster's status whether it is ready for requests.

At the start, the cluster becomes ready when each pool has had a ready worker. After that, one
usable worker in any pool is enough, so a pool that is added or restarted does not make the cluster
unready. A pool that starts workers on demand counts as usable even without a worker, unless one of
its workers is down or restarting.
"""

from collections.abc import Mapping
from typing import Any

IN_ROTATION = ("idle", "busy")
"""The states of workers that get requests, as ``status`` names them."""
_NOT_UP = ("starting", "connecting", "down", "failed")


def why_not_ready(status: Mapping[str, Any]) -> str:
    """Return why a cluster with this status is not ready for requests, or "" if it is."""
    if status["cluster"]["draining"]:
        return "the cluster is stopping"
    if starting := status["cluster"].get("starting_pools"):
        return f"no worker has been ready yet in these pools: {', '.join(starting)}"
    if not status["totals"]:
        return "the balancer does not answer"
    if behind := {pool["name"] for pool in status["pools"] if pool.get("is_behind_app")}:
        # The cluster runs a web application, and also pools of functions that the application
        # calls. Leave these pools out, because only the application's workers can answer HTTP.
        status = {
            "pools": [pool for pool in status["pools"] if pool["name"] not in behind],
            "workers": [one for one in status["workers"] if one["pool"] not in behind],
        }
    can_serve = any(worker["state"] in IN_ROTATION for worker in status["workers"])
    return "" if can_serve or _has_pool_on_demand(status) else "no worker is in rotation"


def _has_pool_on_demand(status: Mapping[str, Any]) -> bool:
    """Return True if some pool starts a worker for the next request, or is starting one.

    A pool does not count while one of its workers has died or cannot start: the next worker may
    fail in the same way. The key ``spare`` says that a pool has room for more workers, and
    ``is_scaling`` that a worker starts or stops because the load has changed.
    """
    pools = {pool["name"] for pool in status["pools"] if pool.get("spare")}
    broken = set()
    for worker in status["workers"]:
        if worker.get("is_scaling"):
            pools.add(worker["pool"])
        elif worker["state"] in _NOT_UP:
            broken.add(worker["pool"])
    return bool(pools - broken)
