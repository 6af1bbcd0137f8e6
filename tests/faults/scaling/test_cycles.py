"""A few dozen cycles of growing and shrinking; the program ``cycles.py`` plays 1,000."""

from pathlib import Path

from tests.faults.scaling.cycles import KINDS, run

ROUNDS = 6


def test_late_requests_and_kills_lose_nothing_and_leave_nothing(tmp_path: Path) -> None:
    report = run(tmp_path, ROUNDS * len(KINDS), seed=1)
    assert report.problems == []
    counts = report.counts
    assert counts["workers started"] > counts["cycles"] == ROUNDS * len(KINDS)
    assert counts["requests sent while close() ran"] >= ROUNDS
    for step in ("starting", "working", "leaving"):
        assert counts[f"workers killed while {step}"] == ROUNDS
