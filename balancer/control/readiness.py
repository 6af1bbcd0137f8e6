"""Tell from a cluster's status whether it is ready for requests."""

from collections.abc import Mapping
from typing import Any

IN_ROTATION = ("idle", "busy")
"""The states of workers that get requests, as ``status`` names them."""


def why_not_ready(status: Mapping[str, Any]) -> str:
    """Return why a cluster with this status is not ready for requests, or "" if it is."""
    if status["cluster"]["draining"]:
        return "the cluster is stopping"
    if starting := status["cluster"].get("starting_pools"):  # older versions do not report them
        return f"no worker has been ready yet in: {', '.join(starting)}"
    can_serve = any(worker["state"] in IN_ROTATION for worker in status["workers"])
    return "" if can_serve else "0 in rotation"
