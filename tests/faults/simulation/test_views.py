"""A simulated view fails over only if it hangs by itself, and each part of that rule is needed."""

import pytest

from tests.faults.mutants.planting import planted
from tests.faults.mutants.table import Mutant
from tests.faults.simulation.records.records import Violation
from tests.faults.simulation.worlds import worlds
from tests.faults.simulation.worlds.views import CallEnd, play_views

CLOCK, CALLS = "scheduling/view_clock.py", "requests/open_calls.py"
WRONG_RULES = [
    Mutant("the limit runs out during a call", CLOCK, "inf if is_waiting else ", ""),
    Mutant("the limit does not begin anew", CLOCK, "else now - limits.started_at", "else 0.0"),
    Mutant("the timer stays late", CLOCK, "self._attempts.assign(worker, assignment)", "pass"),
    Mutant("the first end counts for all calls", CALLS, "if not self._counts[outer]:", "if True:"),
]


def test_views_fail_over_at_the_right_time_however_their_calls_end():
    results = [play_views(seed) for seed in range(200)]
    assert {seed: str(one.error) for seed, one in enumerate(results) if one.error} == {}
    assert {fault for one in results for fault in one.faults} == {*CallEnd}


def test_the_campaign_draws_views():
    assert any(CallEnd.ANSWER in worlds.play(seed).faults for seed in range(60))


@pytest.mark.parametrize("mutant", WRONG_RULES, ids=lambda mutant: mutant.name)
def test_a_wrong_rule_is_found(mutant):
    core = planted(mutant)
    assert any(isinstance(play_views(seed, core).error, Violation) for seed in range(200))
