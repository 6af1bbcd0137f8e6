"""Divide the pools of a cluster with a web application into its two *sides*.

HTTP reaches only the application's pools. Calls reach only the others, which are *behind* the
application. This module alone decides a pool's side; other code reads ``is_behind_app``.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from balancer.config.cluster import SLOW_WORKER_OPTIONS
from balancer.text.app_names import without_arguments

Options = Mapping[str, Any]


class Sides(NamedTuple):
    """The pools' drafts, and the options from which each side's limits follow."""

    drafts: Sequence[Options]
    """Those of the application come first."""
    of_cluster: Options
    of_app: Options
    """These differ from the cluster's only if there are two sides."""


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
    # The cluster's time limits are those of functions. The application keeps its own defaults,
    # because its request must outlast a hanging attempt of the pool that it calls.
    of_cluster = _without(settings, "app", "concurrency")
    return Sides([*own, *behind], of_cluster, _without(settings, *SLOW_WORKER_OPTIONS))


def _serves(draft: Options, app: str) -> bool:
    return bool(draft["handler"] == app if "handler" in draft else not draft.get("routes"))


def _without(settings: Options, *names: str) -> Options:
    return {name: value for name, value in settings.items() if name not in names}
