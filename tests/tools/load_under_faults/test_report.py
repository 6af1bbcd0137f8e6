"""Each problem that a row can have is reported."""

from collections import Counter
from dataclasses import replace

import pytest

from tests.tools.load_under_faults.measurement import BadRequest, Figures
from tests.tools.load_under_faults.report import problems
from tests.tools.load_under_faults.rows import ROWS

GOOD = Figures(
    sent=100,
    took_s=1.0,
    endings=Counter({"200": 100}),
    latencies_s={"p99": 0.03, "max": 0.05},
    wrong_answers=0,
    failovers=0,
    reruns=0,
    killed_workers=0,
    processes=5,
    gateway_cpu_s=None,
    bad_requests=[BadRequest("500 poisoned", 3, 0.0)],
    not_recovered=[],
)


@pytest.mark.parametrize(
    ("name", "change", "problem"),
    [
        ("kills", {"endings": Counter({"200": 99, "503": 1})}, "not all answered"),
        ("kills", {"wrong_answers": 1}, "1 wrong answers"),
        ("kills", {"processes": 4}, "no worker was replaced"),
        ("kill", {"latencies_s": {"p99": 0.041, "max": 0.05}}, "p99 is above"),
        ("kill", {"latencies_s": {"p99": 0.03, "max": 0.101}}, "max is above"),
        ("kill", {"not_recovered": ["3 of 4 workers"]}, "3 of 4 workers"),
        ("reload", {"failovers": 1}, "failed over or ran twice"),
        ("reload", {"reruns": 1}, "failed over or ran twice"),
        ("reload", {"latencies_s": {"p99": 0.091, "max": 0.1}}, "p99 is above"),
        ("poison-slow-load", {"latencies_s": {"p99": 0.03, "max": 1.9}}, "max is above"),
        ("poison-slow-load", {"processes": 2}, "no worker was replaced"),
        ("poison", {"bad_requests": [BadRequest("504 deadline", 3, 0.0)]}, "ended in 504"),
        ("poison", {"bad_requests": [BadRequest("500 poisoned", 4, 0.0)]}, "took 4 workers"),
        ("poison", {"bad_requests": [BadRequest("500 poisoned", 3, 16.0)]}, "ended late"),
    ],
)
def test_one_bad_figure_is_reported_as_one_problem(name, change, problem):
    row = ROWS[name]
    baseline = GOOD if row.baseline else None
    assert problems(row, GOOD, baseline) == []
    [found] = problems(row, replace(GOOD, **change), baseline)
    assert problem in found


@pytest.mark.parametrize("name", ["freeze", "freeze-default-limit"])
def test_a_freeze_must_hit_a_request_and_end_in_time(name):
    hit = replace(GOOD, failovers=1)
    late = replace(hit, latencies_s={"p99": 0.03, "max": 3.2})
    assert problems(ROWS[name], hit) == []
    assert problems(ROWS[name], GOOD) == ["no request failed over"]
    assert problems(ROWS[name], late) == ["max is above its limit"]
