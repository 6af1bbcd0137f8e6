"""The screen at the sizes of terminals that people have, and at sizes that nobody has."""

from copy import deepcopy

import pytest

from balancer.cli.top.state_and_keystrokes import Model
from balancer.system.text.run_and_install_commands import TO_TYPE
from tests.support.fakes.answered_requests import answer
from tests.support.fakes.fake_cluster import event, worker
from tests.support.top.screen import NOW, model_of, shown
from tests.unit.cli.top.screens import five_workers

# --- what is seen at which width ------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("width", "height"),
    [
        *((width, 24) for width in (1, 2, 7, 20, 39, 60, 97, 160)),
        *((80, height) for height in (1, 2, 3, 5, 9, 24)),
        *((1, 1), (2, 2), (7, 3), (20, 5), (39, 9), (1, 100), (400, 1), (400, 100)),
    ],
)
def test_any_size_is_filled_and_never_exceeded(width: int, height: int) -> None:
    for model in (model_of(*five_workers(), seconds=10), model_of(seconds=1), Model("shop", 1.0)):
        model.on_message(NOW, event("line " * 50))
        shown(model, width, height)
        model.on_key(NOW, "?")
        shown(model, width, height)
        model.on_key(NOW, "?")
        model.on_key(NOW, "x")
        shown(model, width, height)


@pytest.mark.parametrize("width", [60, 80, 160])
def test_three_lines_are_the_cluster_the_selected_worker_and_the_keys(width: int) -> None:
    model = model_of(*five_workers())
    model.on_key(NOW, "j")
    first, second, third = shown(model, width, 3).splitlines()
    assert first.startswith("  shop   running")
    assert second.startswith("▸ slow-2")
    assert third.endswith("q quit")


def test_a_truncated_line_ends_with_an_ellipsis() -> None:
    model = model_of(*five_workers())
    model.on_message(NOW, event("line " * 50))
    screen = shown(model, 30)
    assert screen.splitlines()[0] == "  shop   running   tcp://127…"
    lines = shown(model, 60, 40).splitlines()
    assert lines[-3].endswith("line …")


# --- graphs ---------------------------------------------------------------------------------------


def test_graphs_go_back_as_far_as_the_width_allows() -> None:
    model = model_of(*five_workers(), seconds=300)

    def bars(width: int) -> int:
        line = next(line for line in shown(model, width).splitlines() if "answers/s " in line)
        assert line.endswith("max 4,010")
        return sum(character in "▁▂▃▄▅▆▇█" for character in line)

    assert [bars(width) for width in (60, 80, 160)] == [33, 53, 133]


def test_graphs_grow_with_the_height() -> None:
    screen = shown(model_of(*five_workers()), 80, 60)
    assert sum("██" in line for line in screen.splitlines()) >= 7


# --- trouble --------------------------------------------------------------------------------------


def test_without_the_balancer_there_are_no_figures_but_workers() -> None:
    model = model_of(*five_workers())
    assert model.status is not None
    down = model.status | {"totals": {}, "pools": []}
    down["cluster"] = down["cluster"] | {"balancer_pid": None}
    model.on_message(NOW, down)
    screen = shown(model)
    assert "no figures: the balancer does not answer" in screen
    assert "balancer down" in screen
    assert "of 5 in rotation" not in screen
    assert "served ·" in screen
    assert "failures ·" in screen
    assert "slow-1  busy" in screen


def test_the_screen_shows_a_draining_silent_or_ended_cluster() -> None:
    model = model_of(*five_workers())
    assert model.status is not None
    model.status["cluster"]["draining"] = True
    assert "shop   draining" in shown(model)
    model.on_status_requested(NOW)
    assert "shop   no answer for 12s" in shown(model, now=NOW + 12)
    model.on_disconnected(NOW)
    screen = shown(model, now=NOW + 60)
    assert "shop   not running" in screen
    assert "No cluster named 'shop' is running. It ended 1m 0s ago." in screen
    assert f"Startonewith:{TO_TYPE}--nameshop".replace(" ", "") in "".join(screen.split())
    assert "kill" not in screen


def test_a_cluster_without_workers_says_so() -> None:
    assert "no workers" in shown(model_of())


def test_control_characters_from_peers_are_escaped() -> None:
    evil = "\x1b[2J\u202egnp\n\x9b1A"
    model = model_of(worker("slow-1", "down", why=evil, last_death=evil, request=evil))
    model.on_message(NOW, event(evil, source=evil))
    model.on_message(NOW, {"op": "kill", "error": evil})
    screen = shown(model, 160)
    assert all(character.isprintable() or character == "\n" for character in screen)
    assert r"\u001b[2J\u202egnp" in screen


# --- the lower lines ------------------------------------------------------------------------------


def test_the_rate_is_a_mean_and_the_latency_that_of_the_last_second() -> None:
    model = model_of(worker("slow-1"))
    assert model.status is not None
    later = deepcopy(model.status)
    answer(later, {0.25: 100})
    model.on_message(NOW, later)
    assert "rate 1,822/s   p50 250ms   p99 250ms" in shown(model)


def test_a_long_name_is_shown_whole() -> None:
    name = "sentence_embeddings_multilingual-12"
    assert f"▸ {name}  idle" in shown(model_of(worker(name)))
