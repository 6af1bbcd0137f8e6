"""A few seconds of chaos with the options that the two runs of ``.ci/run all`` do not have."""

import asyncio
from pathlib import Path

import pytest

from tests.faults.chaos.configuration import Jobs
from tests.faults.chaos.faults import FAULTS, LANE_FAULTS, TEMPLATE_FAULTS
from tests.faults.chaos.pauses import PERIOD_S
from tests.faults.chaos.run import run

pytestmark = pytest.mark.real_limits

SECONDS = 3.0


def test_no_promise_is_broken_while_threads_hold_several_requests(tmp_path: Path) -> None:
    kinds = set(FAULTS) - {"hang", *TEMPLATE_FAULTS, *LANE_FAULTS}
    jobs = Jobs(concurrency=4)
    verdict = asyncio.run(run(tmp_path, SECONDS, seed=1, kinds=kinds, jobs=jobs))
    assert verdict.violations == [], "\n".join(map(str, verdict.violations))
    assert set(+verdict.injected) == kinds
    assert verdict.history.most_at_once() == jobs.concurrency


def test_no_promise_is_broken_and_no_slot_has_two_processes_with_stop_first(tmp_path: Path) -> None:
    kinds = set(FAULTS) - {"hang", *TEMPLATE_FAULTS, *LANE_FAULTS}
    jobs = Jobs(stops_first=True)
    verdict = asyncio.run(run(tmp_path, SECONDS, seed=1, kinds=kinds, jobs=jobs))
    assert verdict.violations == [], "\n".join(map(str, verdict.violations))
    assert set(+verdict.injected) == kinds
    assert [*tmp_path.glob("slot-*")]


def test_no_promise_is_broken_and_nothing_is_left_while_templates_die(tmp_path: Path) -> None:
    kinds = {*TEMPLATE_FAULTS, "kill", "crash", "reload"}
    playing = run(tmp_path, SECONDS, seed=1, kinds=kinds, has_preload=True)
    verdict = asyncio.run(playing)
    assert verdict.violations == [], "\n".join(map(str, verdict.violations))
    assert set(+verdict.injected) == kinds


@pytest.mark.parametrize(("workers_min", "has_preload"), [(0, True), (1, False)])
def test_no_promise_is_broken_while_a_range_grows_and_shrinks(
    tmp_path: Path, workers_min: int, has_preload: bool
) -> None:
    kinds = set(FAULTS) - {"hang", *TEMPLATE_FAULTS, *LANE_FAULTS}
    playing = run(
        tmp_path,
        PERIOD_S,
        seed=1,
        kinds=kinds,
        has_preload=has_preload,
        workers_min=workers_min,
    )
    verdict = asyncio.run(playing)
    assert verdict.violations == [], "\n".join(map(str, verdict.violations))
    assert set(+verdict.injected) == kinds
