"""What an Executor tells a worker about each global that it sends.

The *program*, or *caller*, is the user's process. A *variable* is a global or an attribute of a
class. A *snapshot* has hashes of a variable's content at one moment; comparing two snapshots shows
whether the program has changed the variable. A worker uses the resulting version to choose between
the program's value and a value that its own calls have stored (``merge_rule.py``).
"""

from typing import Any, NamedTuple

from balancer.executor.globals.snapshots import MISSING, Snapshot

Key = tuple[str | int, str]
"""Identifies a global or a class attribute: the name of its module, or the id that its class has in
the caller's process, and then its own name."""


class Version(NamedTuple):
    """How often the program has changed a global since the Executor's start."""

    changes: int = 0
    doubts: int = 0
    """How often the Executor could not tell whether the program had changed the global."""
    assigned_at: int = 0
    """The value of ``changes`` when the global was last assigned another object, as opposed to
    being changed in place."""
    items: "dict[Any, Version] | None" = None
    """The versions of the global's items or attributes; those still at ``FIRST`` are left out. None
    if the items are not tracked one by one."""

    def of_item(self, key: Any) -> "Version":
        return (self.items or {}).get(key, FIRST)

    def after(self, old: Snapshot, new: Snapshot) -> "Version":
        """Return the global's next version, given its previous snapshot and its current one."""
        is_equal = old.quick == new.quick if old.full is None else old.full == new.full
        is_assigned = old.identity != new.identity
        changes = self.changes + (is_assigned or not is_equal)
        # Equal content leaves a doubt in two cases. If the program has assigned a new, equal
        # object, it may or may not mean to replace what a worker has stored. And if the old
        # snapshot covered only a part of the value, a change may lie in the rest.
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
    """The variables that have a mutable object in common with the value, other than by holding the
    value directly."""
