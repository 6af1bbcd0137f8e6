"""The bottom lines of ``top``: events, messages and help."""

import pytest

from balancer.cli.top.footer import event_lines
from balancer.cli.top.worker_table import STYLES
from tests.support.fakes.fake_cluster import event, worker
from tests.support.top.screen import NOW, model_of, shown
from tests.unit.cli.top.screens import five_workers


def test_the_latest_events_are_at_the_bottom_and_long_ones_take_two_lines() -> None:
    model = model_of(*five_workers())
    for number in range(9):
        model.on_message(NOW, event(f"event {number}"))
    model.on_message(NOW, event("request 7f3a-9 lost slow-3, " + "which died, " * 5 + "the end"))
    *_, before, first, second, gap, _ = shown(model).splitlines()
    assert before.endswith("slow-1     event 8")
    assert "request 7f3a-9 lost slow-3" in first
    assert (second.strip().endswith("the end"), gap) == (True, "")


@pytest.mark.parametrize("rows", [3, 6, 12])
@pytest.mark.parametrize("words", [1, 30])
def test_events_about_requests_do_not_push_a_death_off_the_screen(rows, words):
    model = model_of(worker("slow-1"))
    for text in ["ready"] * 20 + ["killed by SIGKILL", "back after 9 ms"]:
        model.on_message(NOW, event(text))
    for number in range(300):
        model.on_message(NOW, event(f"request {number}" + " declined" * words, event="try_failed"))
    lines = [line.plain for line in event_lines(model, 80, rows)]
    assert len(lines) == rows
    assert lines[-(rows // 2) - 2].endswith("killed by SIGKILL")
    assert "request 299" in "".join(lines[-2:])


def test_a_stack_is_one_line_that_says_how_long_it_is() -> None:
    model = model_of(worker("slow-1"))
    model.on_message(NOW, event("its stack when it hung:\n  File x\n  File y"))
    assert "its stack when it hung: (and 2 lines)" in shown(model)


def test_a_long_answer_is_shown_in_full() -> None:
    model = model_of(*five_workers())
    names = ", ".join(f"slow-{n}" for n in range(1, 9))
    text = f"there is no worker 'slow-9'; the workers are: {names}"
    model.on_message(NOW, {"op": "kill", "error": text})
    assert " ".join(shown(model).split()).endswith(text)


def test_a_confirmation_names_the_worker_and_the_key_for_yes() -> None:
    model = model_of(*five_workers())
    model.on_key(NOW, "x")
    pid = model.workers[0]["pid"]
    assert shown(model).endswith(f"  kill slow-1 (pid {pid})? y: yes, any other key: no")


def test_help_is_complete_at_80_columns() -> None:
    model = model_of(*five_workers())
    model.on_key(NOW, "?")
    screen = shown(model)
    assert "…" not in screen
    for state in STYLES:
        assert state in screen
    assert "press any key to return" in screen


def test_the_other_requests_of_a_failed_batch_have_no_lines() -> None:
    model = model_of(*five_workers())
    model.on_message(NOW, {"op": "event", **event("the first")})
    model.on_message(NOW, {"op": "event", **event("the second", is_repeat=True)})
    assert ("the first" in shown(model), "the second" in shown(model)) == (True, False)
