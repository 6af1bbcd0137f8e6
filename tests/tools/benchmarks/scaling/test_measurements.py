"""Both measurements run at a small size, and their arithmetic is right."""

from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.tools.benchmarks.scaling import burst, loads, swing
from tests.tools.benchmarks.scaling.clusters import JOB_S, Figure
from tests.tools.benchmarks.scaling.lifetimes import Lifetimes


def test_the_burst_gives_a_speed_and_a_share_of_the_import() -> None:
    speed, share = burst.measure(rounds=1, import_s=0.01, jobs=8)
    assert speed.value > 0
    assert share.value > 0


def test_the_swing_loses_no_request_and_draws_its_picture(tmp_path: Path) -> None:
    file = tmp_path / "picture.svg"
    figures = swing.measure(5.0, None, file, import_s=0.0)
    assert [figure.value for figure in figures if "failed" in figure.name] == [0, 0]
    assert ElementTree.parse(file).find("{*}path[@class='workers']") is not None


@pytest.mark.parametrize("seed", [None, 1])
def test_the_arrivals_bring_the_work_that_the_load_says(seed: int | None) -> None:
    times_s = loads.arrivals_s(loads.swinging, 300.0, seed)
    assert times_s == loads.arrivals_s(loads.swinging, 300.0, seed)
    assert len(times_s) * JOB_S / 300 == pytest.approx(3, rel=0.05)
    at_peaks = [at_s for at_s in times_s if 27 <= at_s % 60 < 33]
    assert len(at_peaks) * JOB_S / 30 == pytest.approx(6, rel=0.1)


def test_lifetimes_count_a_replacement_as_a_stop_and_a_start() -> None:
    lifetimes = Lifetimes()
    for at_s, pids in enumerate([[1], [1, 2, 3], [1, 2, 3], [1, 2, 4], []]):
        lifetimes.note(at_s, pids)
    assert lifetimes.worker_seconds(10.0) == 1 + 3 + 3 + 3
    assert lifetimes.worker_seconds(1.5) == 1 + 1.5
    assert lifetimes.starts_and_stops(since_s=2.0) == (1, 4)


def test_a_figure_beyond_its_bound_is_missed() -> None:
    assert Figure("share", 0.6, 0.6).is_met
    assert not Figure("share", 0.61, 0.6).is_met
    assert Figure("speed", 0.8, 0.8, is_lower_bound=True).is_met
    assert not Figure("speed", 0.79, 0.8, is_lower_bound=True).is_met
