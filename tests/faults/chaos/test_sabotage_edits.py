"""The bugs of ``--sabotage`` fit the code and cover all checks."""

import pytest

from tests.faults.chaos.sabotage import SABOTAGES, edited_files


def test_every_check_has_a_bug_to_find():
    assert {s.check for s in SABOTAGES.values()} == {f"C{n}" for n in (*range(1, 14), 16)}


@pytest.mark.parametrize("name", SABOTAGES)
def test_every_bug_still_fits_into_the_code(name):
    for file, text in edited_files(SABOTAGES[name]).items():
        compile(text, file, "exec")
