"""Each harness passes its seeds without atheris, so that it keeps up with the code."""

import subprocess
import sys

import pytest

from tests.faults.fuzz.guided import NAMES
from tests.support.processes import PROJECT

REPLAY = """
import sys
from tests.faults.fuzz.guided import harness_named

harness = harness_named(sys.argv[1])
seeds = [*harness.seeds()]
for number, seed in enumerate(seeds):
    harness.check(seed)
    if hasattr(harness, "mutate"):
        harness.check(harness.mutate(seed, number))
print(len(seeds))
"""


@pytest.mark.parametrize("name", NAMES)
def test_the_seeds_of_a_harness_pass(name):
    """Each has a process of its own, because some register types."""
    assert int(subprocess.check_output([sys.executable, "-c", REPLAY, name], cwd=PROJECT)) > 1
