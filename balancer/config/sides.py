"""Divide the pools of a cluster with a web application (``--app``) into two groups, its *sides*.

One side has the pools that run the application, and HTTP requests reach only these. The other side
has the pools of plain functions, which are behind the application. Function calls, from the
application or from other clients, reach only those. This module alone decides a pool's side; other
code reads ``is_behind_app``.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from balancer.system.text.app_names import without_arguments

Options = Mapping[str, Any]


class Sides(NamedTuple):
    """The drafts of all pools, and for each side the options from which its limits are computed."""

    drafts: Sequence[Options]
    """The drafts of all pools, beginning with the application's pools."""
    of_cluster: Options
    of_app: Options
    """The options for the application's pools. They differ from ``of_cluster`` only if there are
    pools behind the application."""


def divide(drafts: Sequence[Options], settings: Options) -> Sides:
    """Mark the pools behind the application, and add a pool for the application if it has none."""
    if settings.get("app") is None:
        return Sides(drafts, settings, settings)
    app = without_arguments(settings["app"])
    own: list[Options] = [one for one in drafts if _serves(one, app)] or [{"handler": app}]
    behind = [{**one, "is_behind_app": True} for one in drafts if not _serves(one, app)]
    if not behind:
        return Sides(own, settings, settings)
    if (concurrency := settings.get("concurrency", 1)) > 1:
        own = [{"concurrency": concurrency, **one} if "handler" in one else one for one in own]
    # A try_timeout that the user has set for the whole cluster applies only to the pools of
    # functions. The application keeps its default: if it calls a function whose worker
    # hangs, the HTTP request must not time out before that call has moved to another worker.
    of_cluster = _without(settings, "app", "concurrency")
    return Sides([*own, *behind], of_cluster, _without(settings, "try_timeout"))


def _serves(draft: Options, app: str) -> bool:
    return bool(draft["handler"] == app if "handler" in draft else not draft.get("routes"))


def _without(settings: Options, *names: str) -> Options:
    return {name: value for name, value in settings.items() if name not in names}
