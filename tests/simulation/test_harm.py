"""The protections cost a healthy pool at most one queue of requests, and one worker."""

import pytest

from tests.mutants.planting import planted
from tests.mutants.table import Mutant
from tests.simulation.harm import harm_of, random_load

pytestmark = pytest.mark.system

HARMFUL = [
    Mutant("never catches up", "scheduling/overload.py", " and pool.idle:", " and False:"),
    Mutant("no tests", "pools/error_streak.py", "self.points >= SPOILT_FROM", "self.length >= 3"),
]


@pytest.mark.parametrize("seed", range(10))
def test_the_protections_do_no_harm(seed):
    harm = harm_of(random_load(seed))
    assert harm.is_allowed, harm


@pytest.mark.parametrize("mutant", HARMFUL, ids=lambda mutant: mutant.name)
def test_a_harmful_protection_is_found(mutant):
    core = planted(mutant)
    assert not all(harm_of(random_load(seed), core).is_allowed for seed in range(100))
