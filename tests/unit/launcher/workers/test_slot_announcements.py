"""What the balancer is told about a slot, and when the slot counts as removed until a boot."""

from types import SimpleNamespace
from typing import Any, cast

from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.slot_announcements import SlotAnnouncements
from balancer.launcher.workers.slot_processes import SlotIdentity


def new_announcements() -> tuple[SlotAnnouncements, list[Any]]:
    sent: list[Any] = []
    context = cast(LauncherContext, SimpleNamespace(send_to_balancer=sent.append))
    return SlotAnnouncements(SlotIdentity("a-1", "a", 1, 0), context), sent


def test_a_slot_that_keeps_failing_is_removed_once_until_it_is_added() -> None:
    announcements, sent = new_announcements()
    announcements.remove_until_boot()
    announcements.remove_until_boot()
    announcements.add()
    announcements.remove_until_boot()
    assert [message["op"] for message in sent] == ["removed", "add", "removed"]


def test_a_spare_slot_is_no_longer_removed_until_boot() -> None:
    announcements, sent = new_announcements()
    announcements.remove_until_boot()
    announcements.offer(is_free=False)
    assert not announcements.is_removed_until_boot
    assert sent[-1] == {"op": "spare", "slot": "a-1", "pool": "a", "is_free": False}
