"""The comparison can measure this project."""

import pytest

from tests.tools.comparison.clusters import open_own
from tests.tools.comparison.runs import measure


def test_this_project_answers_all_requests_while_a_worker_is_killed():
    with open_own() as running:
        figures = measure(running, seconds=0.6, seed=1)
    assert (figures.steady.lost, figures.killing.lost, figures.killed) == (0, 0, 1), figures.errors
    assert figures.new_percent == pytest.approx(25, abs=5)
