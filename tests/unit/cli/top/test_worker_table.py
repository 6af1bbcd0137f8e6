"""The table of workers at each width of the terminal."""

import pytest
from rich.cells import cell_len

from balancer.cli.top.worker_table import STYLES
from tests.support.fakes.answered_requests import answer
from tests.support.fakes.fake_cluster import pool, worker
from tests.support.top.screen import NOW, model_of, shown
from tests.unit.cli.top.screens import WHY, five_workers


def row(screen: str, name: str) -> str:
    """The worker's line in the table."""
    return next(line for line in screen.splitlines() if line[2:].startswith(name))


def test_80_columns_show_all_that_matters() -> None:
    model = model_of(*five_workers())
    assert model.status is not None
    answer(model.status, {0.01: 5}, "503")
    model.status["cluster"]["balancer_restarts"] = 1
    model.status["queue"]["length"] = 3
    model.status["totals"].update(open=7, failovers=12)
    model.on_key(NOW, "j")
    screen = shown(model)
    for text in (
        "  shop   running   tcp://127.0.0.1:5555",
        "up 2h 14m",
        "workers 3 of 5 in rotation   launcher 4711   balancer 4712, 1 restart",
        "queue 3 of 1,024   open 7   rate 1,940/s   p50 2.0ms   p99 2.0ms",
        "failovers 12   answers  200 152k  503 5",
        "WORKER  STATE       REQUEST   SERVED  FAILED     P99  WHY",
        "slow-1  busy           1.2s   12,345       ·       ·",
        "▸ slow-2  idle              ·    9,120      12    14ms",
        "failures 41 empty, 7 timeout, 3 died, 2 garbled",
        "q quit",
    ):
        assert text in screen
    assert "…" not in screen.replace(row(screen, "slow-3"), "")


def test_the_whole_reason_is_below_the_table() -> None:
    model = model_of(*five_workers())
    model.on_key(NOW, "j")
    model.on_key(NOW, "j")
    screen = shown(model)
    assert row(screen, "slow-3").endswith("killed by SIGKILL 3.2 …")
    assert f"  {WHY}\n" in screen
    assert "slow-3  down   pid none   restarts 3   pool slow" in screen


def test_160_columns_have_the_failures_by_kind_and_the_reasons_in_full() -> None:
    screen = shown(model_of(*five_workers()), 160, 45)
    assert "SERVED  EMPTY  TIMEOUT  DIED  GARBLED     P50     P99  RESTARTS  WHY" in screen
    assert row(screen, "slow-2").endswith(
        "9,120     41        7     3        2       ·    14ms         ·"
    )
    assert row(screen, "slow-3").endswith(WHY)
    assert row(screen, "slow-5").endswith("exit status 3, 2m ago")
    assert "…" not in screen


def test_memory_is_in_a_wide_table_and_always_below_it() -> None:
    measured = worker("slow-1", own_memory_bytes=35 << 20, shared_memory_bytes=1536 << 20)
    older = worker("slow-2")
    del older["own_memory_bytes"], older["shared_memory_bytes"]
    model = model_of(measured, older, seconds=1)
    assert "memory 35MiB own, 1.5GiB shared" in shown(model)
    screen = shown(model, 110)
    assert "RESTARTS      OWN   SHARED  WHY" in screen
    assert row(screen, "slow-1").endswith("35MiB   1.5GiB")
    assert row(screen, "slow-2").endswith("·        ·        ·")
    model.on_key(NOW, "j")
    assert "memory" not in shown(model)


def test_a_worker_with_concurrency_shows_how_many_requests_it_holds() -> None:
    full = worker("slow-1", "busy", running=4096, concurrency=4096)
    older = worker("slow-3")
    del older["running"], older["concurrency"]
    screen = shown(model_of(full, worker("slow-2", "busy", running=12, concurrency=64), older))
    assert "STATE            RUNNING  REQUEST" in screen
    assert "4096 of 4096" in row(screen, "slow-1")
    assert "12 of 64" in row(screen, "slow-2")
    assert "running 4096 of 4096" in screen
    assert "RUNNING" not in shown(model_of(older))


def test_60_columns_drop_columns_and_cut_no_figure() -> None:
    screen = shown(model_of(*five_workers()), 60)
    assert "WORKER  STATE       REQUEST   SERVED  WHY" in screen
    assert "slow-1  busy           1.2s   12,345" in screen
    lines = [line for line in screen.splitlines() if "…" in line]
    assert lines == [row(screen, "slow-3")]
    for text in ("p99 2.0ms", "failovers 0", "answers  200 ", "balancer 4712", "d drain", "q quit"):
        assert text in screen


@pytest.mark.parametrize("width", [60, 80, 100, 160])
@pytest.mark.parametrize("state", STYLES)
def test_every_state_is_a_word_in_full(state: str, width: int) -> None:
    assert (
        f" {state} "
        in row(shown(model_of(worker("slow-1", state), seconds=1), width) + " ", "slow-1") + " "
    )


def test_wide_characters_keep_the_columns() -> None:
    screen = shown(model_of(worker("工作者-1", served=5), worker("b-1", served=6)))
    lines = [row(screen, name) for name in ("工作者-1", "b-1")]
    ends = [cell_len(line.partition(f" {n}")[0]) for line, n in zip(lines, "56", strict=True)]
    assert ends[0] == ends[1]


@pytest.mark.slow
@pytest.mark.parametrize(("width", "height"), [(80, 24), (160, 45)])
def test_several_pools_are_compared_above_their_workers(width: int, height: int) -> None:
    model = model_of(worker("old-1"), worker("new-1"))
    assert model.status is not None
    old, new = pool("old", 1, weight=95, p50_ms=3.1), pool("new", 1, weight=5, errors=51)
    model.status["pools"] = [old, new]
    lines = shown(model, width, height).splitlines()
    place = lines.index("  POOL  ANSWERS  ERRORS  FAILED    P50  P99  WEIGHT  ROUTES")
    assert lines[place + 1 : place + 4] == [
        "  old         0       0       0  3.1ms    -      95  -",
        "  new         0      51       0      -    -       5  -",
        "",
    ]
    assert lines[place + 4].startswith("  WORKER")
    assert "POOL" not in shown(model_of(*five_workers()), width, height)


@pytest.mark.slow
@pytest.mark.parametrize(("steps", "part"), [(0, "1-6 of 40"), (20, "18-23 of 40"), (99, "35-40")])
def test_the_table_scrolls_with_the_selection(steps: int, part: str) -> None:
    model = model_of(*(worker(f"w-{number}") for number in range(1, 41)))
    for _ in range(steps):
        model.on_key(NOW, "j")
    screen = shown(model, height=25)
    assert part in screen
    assert f"▸ {model.selected}" in screen
