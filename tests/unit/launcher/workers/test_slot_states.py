"""The table of a slot's transitions, and that nothing but the slot applies it."""

import ast
from pathlib import Path

import pytest

import balancer.launcher
from balancer.launcher.workers.slot_states import SLOT_TRANSITIONS, SlotSignal, SlotState


def ways_out(state: SlotState) -> dict[SlotSignal, SlotState]:
    """The signals that change this state, and where each leads."""
    rows = SLOT_TRANSITIONS.items()
    return {signal: new for (old, signal), new in rows if old is state and new is not state}


def test_each_signal_leads_to_one_state_from_wherever_it_changes_something() -> None:
    changes = {change for state in SlotState for change in ways_out(state).items()}
    assert changes == {
        (SlotSignal.TAKEN_OVER, SlotState.SUPERVISED),
        (SlotSignal.RETRIED, SlotState.SUPERVISED),
        (SlotSignal.NOT_RESTARTED, SlotState.VACANT),
        (SlotSignal.START_ASKED, SlotState.VACANT),
        (SlotSignal.GIVEN_UP, SlotState.FAILED),
        (SlotSignal.DRAINED, SlotState.DRAINED),
        (SlotSignal.RETIRED, SlotState.RETIRED),
        (SlotSignal.NEEDED, SlotState.SUPERVISED),
        (SlotSignal.UNNEEDED, SlotState.SPARE),
    }


def test_every_slot_can_be_retired_and_then_stays_so() -> None:
    assert all((state, SlotSignal.RETIRED) in SLOT_TRANSITIONS for state in SlotState)
    assert ways_out(SlotState.RETIRED) == {}


def test_a_drained_slot_stays_so_until_it_is_filled_or_retired() -> None:
    assert ways_out(SlotState.DRAINED).keys() == {SlotSignal.START_ASKED, SlotSignal.RETIRED}


def test_a_supervised_slot_is_never_given_up() -> None:
    assert SlotState.FAILED not in ways_out(SlotState.SUPERVISED).values()


def test_a_failed_slot_takes_every_signal_that_a_vacant_one_takes() -> None:
    vacant = {signal for state, signal in SLOT_TRANSITIONS if state is SlotState.VACANT}
    failed = {signal for state, signal in SLOT_TRANSITIONS if state is SlotState.FAILED}
    assert vacant == failed == set(SlotSignal) - {SlotSignal.NOT_RESTARTED, SlotSignal.NEEDED}


@pytest.mark.slow
def test_in_the_launcher_only_the_slot_assigns_or_changes_a_state() -> None:
    writers = {
        (path.name, function.name)
        for path in Path(balancer.launcher.__file__).parent.rglob("*.py")
        for function in ast.walk(ast.parse(path.read_text()))
        if isinstance(function, ast.FunctionDef)
        for node in ast.walk(function)
        if isinstance(node, ast.Attribute) and writes_state(node)
    }
    assert writers == {("worker_slot.py", "__init__"), ("worker_slot.py", "_change_state")}


def writes_state(node: ast.Attribute) -> bool:
    """True for an assignment to a state, and for ``_change_state`` of another object."""
    if node.attr == "_change_state":
        return ast.unparse(node.value) != "self"
    return node.attr in ("state", "_state") and isinstance(node.ctx, ast.Store)
