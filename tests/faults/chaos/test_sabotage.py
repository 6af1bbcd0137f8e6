"""The checker finds a bug that was put into a real cluster; all of them by ``--sabotage all``."""

import pytest

from tests.faults.chaos.sabotage import play

pytestmark = pytest.mark.real_limits


def test_a_bug_in_the_cluster_is_found_by_what_clients_saw() -> None:
    is_found, output = play("swapped-envelopes", seconds=1.0)
    assert is_found, output


def test_a_request_that_is_forgotten_after_a_death_is_found() -> None:
    is_found, output = play("forgotten-after-death", seconds=1.0)
    assert is_found, output


def test_a_request_that_goes_on_before_its_killed_run_has_ended_is_found() -> None:
    is_found, output = play("failover-before-the-end", seconds=3.0)
    assert is_found, output
