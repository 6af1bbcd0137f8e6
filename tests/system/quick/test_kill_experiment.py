"""A few rows of the README's experiment. ``guarantees/test_kill_experiment.py`` has the others."""

import pytest

from tests.support.clusters.kill_experiment import Experiment, play

ROWS = [
    Experiment(2, "KILL", "only one", "--no-restart"),
    Experiment(3, "KILL", "one by one", "--no-restart"),
    Experiment(2, "TERM", "at once", "--no-restart"),
]


@pytest.mark.parametrize("experiment", ROWS, ids=str)
def test_the_answer_is_that_of_the_manual(experiment, tmp_path):
    play(experiment, tmp_path)
