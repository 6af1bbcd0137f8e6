"""A few seconds of everything at once; ``python -m tests.chaos`` also judges the times."""

import asyncio
from pathlib import Path

import pytest

from tests.chaos.configuration import Jobs
from tests.chaos.faults import FAULTS, LANE_FAULTS, TEMPLATE_FAULTS
from tests.chaos.pauses import PERIOD_S
from tests.chaos.run import run

pytestmark = pytest.mark.system

SECONDS = 3.0


def test_no_promise_is_broken_under_all_short_faults(tmp_path: Path) -> None:
    kinds = set(FAULTS) - {"hang", "long"}  # which take several seconds to be over
    kinds -= {*TEMPLATE_FAULTS, *LANE_FAULTS}
    verdict = asyncio.run(run(tmp_path, SECONDS, seed=1, kinds=kinds, is_timed=False))
    assert verdict.violations == [], "\n".join(map(str, verdict.violations))
    assert set(+verdict.injected) == kinds
    outages = ("kill-balancer", "stop-balancer", "kill-launcher", "drain")
    assert len(verdict.history.outages) == sum(verdict.injected[kind] for kind in outages)
    assert verdict.history.exits
    answered = {one.shell for one, outcome in verdict.history.endings() if outcome.status == 200}
    assert {"sync", "async"} <= answered


@pytest.mark.parametrize("is_async", [False, True], ids=["plain", "async"])
def test_no_promise_is_broken_while_workers_hold_several_requests(
    tmp_path: Path, is_async: bool
) -> None:
    kinds = set(FAULTS) - {"hang", "long", *TEMPLATE_FAULTS, *LANE_FAULTS}
    jobs = Jobs(concurrency=4, is_async=is_async)
    verdict = asyncio.run(run(tmp_path, SECONDS, seed=1, kinds=kinds, jobs=jobs, is_timed=False))
    assert verdict.violations == [], "\n".join(map(str, verdict.violations))
    assert set(+verdict.injected) == kinds
    assert verdict.history.most_at_once() == jobs.concurrency


def test_no_promise_is_broken_and_no_slot_has_two_processes_with_stop_first(tmp_path: Path) -> None:
    kinds = set(FAULTS) - {"hang", "long", *TEMPLATE_FAULTS, *LANE_FAULTS}
    jobs = Jobs(stops_first=True)
    verdict = asyncio.run(run(tmp_path, SECONDS, seed=1, kinds=kinds, jobs=jobs, is_timed=False))
    assert verdict.violations == [], "\n".join(map(str, verdict.violations))
    assert set(+verdict.injected) == kinds
    assert [*tmp_path.glob("slot-*")]


def test_no_promise_is_broken_and_nothing_is_left_while_templates_die(tmp_path: Path) -> None:
    kinds = {*TEMPLATE_FAULTS, "kill", "crash", "reload"}
    playing = run(tmp_path, SECONDS, seed=1, kinds=kinds, has_preload=True, is_timed=False)
    verdict = asyncio.run(playing)
    assert verdict.violations == [], "\n".join(map(str, verdict.violations))
    assert set(+verdict.injected) == kinds


@pytest.mark.parametrize(("workers_min", "has_preload"), [(0, True), (1, False)])
def test_no_promise_is_broken_while_a_range_grows_and_shrinks(
    tmp_path: Path, workers_min: int, has_preload: bool
) -> None:
    kinds = set(FAULTS) - {"hang", "long", *TEMPLATE_FAULTS, *LANE_FAULTS}
    playing = run(
        tmp_path,
        PERIOD_S,
        seed=1,
        kinds=kinds,
        has_preload=has_preload,
        is_timed=False,
        workers_min=workers_min,
    )
    verdict = asyncio.run(playing)
    assert verdict.violations == [], "\n".join(map(str, verdict.violations))
    assert set(+verdict.injected) == kinds
