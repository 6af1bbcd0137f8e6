"""All planted bugs still apply to the core."""

import pytest

from tests.faults.mutants.planting import DoesNotApply, changed_source, known_seeds, planted
from tests.faults.mutants.table import MUTANTS, Mutant


def test_each_mutant_applies():
    for mutant in MUTANTS:
        assert mutant.old != mutant.new
        changed_source(mutant)


def test_each_mutant_has_a_name_of_its_own_and_a_seed():
    names = sorted(mutant.name for mutant in MUTANTS)
    assert names == sorted(known_seeds()), "run: python -m tests.faults.mutants --remember"


@pytest.mark.parametrize("old", ["no such text", "return", "\nSHARE = 3\n"])
def test_a_mutant_that_does_not_apply_is_told(old):
    with pytest.raises(DoesNotApply):
        planted(Mutant("it", "requests/containment.py", old, "\nSHARE = = 3\n"))
