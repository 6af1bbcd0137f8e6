"""Join the ``[[pool]]`` tables that have the same name and handler, so that they share a queue."""

from collections.abc import Mapping, Sequence
from itertools import cycle, islice
from typing import Any

from balancer.config.checked_values import ConfigError
from balancer.config.worker_variables import Variables

_OWN_KEYS = ("workers", "env", "worker")
"""The keys in which the tables of one pool may differ."""


def join_by_name(drafts: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Return one table for each name, in the place of its first. Raise ConfigError if tables of
    the same name contradict each other."""
    groups: dict[str | int, list[Mapping[str, Any]]] = {}
    for place, draft in enumerate(drafts):
        groups.setdefault(draft.get("name", place), []).append(draft)
    return [_join(group) if len(group) > 1 else group[0] for group in groups.values()]


def _join(tables: Sequence[Mapping[str, Any]]) -> Mapping[str, Any]:
    name, handlers = tables[0]["name"], {table.get("handler") for table in tables}
    if len(handlers) > 1 or None in handlers:
        raise ConfigError(f"two pools are called {name!r}; give each a name of its own")
    joined: dict[str, Any] = {}
    for table in tables:
        for key, value in table.items():
            if key not in _OWN_KEYS and joined.setdefault(key, value) != value:
                raise ConfigError(
                    f"the pools called {name!r} share a queue, but differ in {key}; "
                    "write it once, or give each a name of its own"
                )
    joined["worker"] = tuple(one for table in tables for one in _variables_of_workers(table))
    if any("workers" in table for table in tables):
        joined["workers"] = len(joined["worker"])
    return joined


def _variables_of_workers(table: Mapping[str, Any]) -> list[Variables]:
    own = table.get("worker") or ((),)
    workers = islice(cycle(own), table.get("workers", len(own)))
    return [tuple(dict(table.get("env", ()) + one).items()) for one in workers]
