"""The words for why a worker is not in rotation."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from balancer.launcher.commands.status import why_not, why_not_endpoint
from balancer.launcher.workers.slot_states import SlotState
from balancer.launcher.workers.worker_slot import WorkerSlot

NOW = 1000.0


def slot(*, is_retired: bool = False, **fields: Any) -> WorkerSlot:
    """What the words are made of, and nothing else of a slot."""
    death_record = SimpleNamespace(restarts=2, last_death="killed by SIGKILL", died_at=NOW - 3)
    usual = SimpleNamespace(
        name="a-1",
        status_note="",
        restart_at=None,
        death_record=death_record,
        state=SlotState.RETIRED if is_retired else SlotState.SUPERVISED,
    )
    return cast(WorkerSlot, SimpleNamespace(**vars(usual) | fields))


def test_an_idle_or_busy_worker_has_no_reason_text() -> None:
    assert [why_not(slot(), state, {}, NOW) for state in ("idle", "busy")] == ["", ""]


def test_an_overdue_worker_shows_its_time_and_requests() -> None:
    figures = {"state": "overdue", "overdue_s": 1.25, "request": "7f-1, 7f-2"}
    text = "overdue 1.2 s on request 7f-1, 7f-2"
    assert why_not(slot(), "overdue", figures, NOW) == text
    assert why_not_endpoint(figures) == text


def test_an_unusable_endpoint_shows_its_connection_state() -> None:
    assert why_not_endpoint({}) == "not reached; still trying to connect"
    assert why_not_endpoint({"state": "down"}) == why_not_endpoint({})
    assert "has not answered the first health check" in why_not_endpoint({"state": "connecting"})
    assert [why_not_endpoint({"state": state}) for state in ("idle", "busy")] == ["", ""]


def test_a_retired_worker_shows_that_it_leaves_its_pool() -> None:
    text = "leaves its pool after its current request"
    assert why_not(slot(is_retired=True), "draining", {}, NOW) == text


def test_a_slot_that_is_given_up_or_never_died_shows_its_own_text() -> None:
    given_up = slot(status_note="killed by SIGKILL: not restarted", state=SlotState.VACANT)
    assert why_not(given_up, "down", {}, NOW) == "killed by SIGKILL: not restarted"
    fresh = slot(status_note="starting")
    fresh.death_record.last_death = ""
    assert why_not(fresh, "starting", {}, NOW) == "starting"


def test_an_ejection_says_how_long_it_lasts() -> None:
    text = "failed several requests in a row: ejected for another 3.2 s"
    assert why_not(slot(), "ejected", {"back_in_s": 3.2}, NOW) == text
    assert why_not_endpoint({"state": "ejected", "back_in_s": 3.2}) == text


@pytest.mark.parametrize(
    ("restarts", "ordinal"),
    [
        *((1, "1st"), (2, "2nd"), (3, "3rd"), (4, "4th"), (10, "10th"), (11, "11th")),
        *((12, "12th"), (13, "13th"), (21, "21st"), (101, "101st"), (111, "111th")),
    ],
)
def test_a_dead_worker_shows_the_time_of_its_death_and_its_next_restart(
    restarts: int, ordinal: str
) -> None:
    dead = slot(restart_at=NOW + 0.4)
    dead.death_record.restarts = restarts
    text = f"killed by SIGKILL 3.0 s ago, {ordinal} restart in 0.4 s"
    assert why_not(dead, "down", {}, NOW) == text


def test_a_restart_that_is_not_counted_has_no_number() -> None:
    recycled = slot()
    recycled.death_record.restarts = 0
    assert why_not(recycled, "starting", {}, NOW).endswith("ago, restart under way")


def test_a_restarting_worker_shows_its_progress() -> None:
    assert why_not(slot(), "starting", {}, NOW).endswith("2nd restart under way")
    assert why_not(slot(status_note=""), "connecting", {}, NOW).endswith("2nd restart under way")
    assert why_not(slot(status_note="connecting"), "connecting", {}, NOW).endswith(", connecting")


def test_a_failed_slot_shows_the_command_that_tries_again() -> None:
    assert (
        why_not(slot(status_note="no luck"), "failed", {}, NOW)
        == "no luck: 'ready a-1' tries once more"
    )
