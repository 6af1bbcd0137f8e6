"""What an Executor tells a worker about each global that it sends."""

from typing import Any, NamedTuple

from balancer.executor.globals.snapshots import MISSING, Snapshot

Key = tuple[str | int, str]
"""A variable: the name of its module or the caller's id of its class, and its own name."""


class Version(NamedTuple):
    """How often the program has changed a global since the Executor's start."""

    changes: int = 0
    doubts: int = 0
    """How often it could not be told whether the program has changed it."""
    assigned_at: int = 0
    """The latest change that gave it another object, instead of changing the object."""
    items: "dict[Any, Version] | None" = None
    """The versions of the items that are beyond the first; None if items are not told apart."""

    def of_item(self, key: Any) -> "Version":
        return (self.items or {}).get(key, FIRST)

    def after(self, old: Snapshot, new: Snapshot) -> "Version":
        """Return the version that follows from two snapshots of the global."""
        is_equal = old.quick == new.quick if old.full is None else old.full == new.full
        is_assigned = old.identity != new.identity
        changes = self.changes + (is_assigned or not is_equal)
        # An equal object may be meant to replace what a worker has stored, or as no change.
        doubts = self.doubts + (is_equal and (is_assigned or old.full is None))
        has_new_items = old.items is None and new.items is not None
        assigned_at = changes if is_assigned or has_new_items else self.assigned_at
        if new.items is None:
            return Version(changes, doubts, assigned_at)
        items = dict(self.items or {})
        if old.items is not None and old.items is not new.items:
            for key in old.items | new.items:
                snapshots = old.items.get(key, MISSING), new.items.get(key, MISSING)
                if (version := self.of_item(key).after(*snapshots)) != FIRST:
                    items[key] = version
        return Version(changes, doubts, assigned_at, items)


FIRST = Version()


class Offer(NamedTuple):
    """The caller's value of a variable, as it travels with a call."""

    value: Any
    version: Version
    holders: tuple[Key, ...] = ()
    """The variables that hold the value directly, as an item or an attribute."""
    sharers: tuple[Key, ...] = ()
    """The variables that have an object in common with it in any other way."""
