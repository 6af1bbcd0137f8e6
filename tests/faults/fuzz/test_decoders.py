"""The first seeds of each target, and proof that a campaign reports what goes wrong."""

from itertools import count

import pytest

from tests.faults.fuzz import campaign
from tests.faults.fuzz.__main__ import main


@pytest.mark.filterwarnings("ignore:no explicit representation of timezones")
@pytest.mark.parametrize("name", campaign.TARGETS)
def test_damaged_input_is_read_or_refused(name):
    result = campaign.run(campaign.TARGETS[name], range(3000))
    assert not result.findings
    assert 0.1 < result.accepted / result.inputs < 0.9


def test_the_seed_of_a_finding_repeats_it():
    def target(dice):
        return 1 // dice.randrange(50)

    [(seed, text)] = campaign.run(target, range(1000)).findings.values()
    assert "ZeroDivisionError" in text
    assert campaign.run(target, [seed]).findings


def test_an_input_without_end_is_a_finding():
    result = campaign.run(lambda _: any(number < 0 for number in count()), [0], 0.01)
    assert "TooSlow" in str(result.findings)


@pytest.mark.parametrize(
    ("target", "code"), [(lambda _: True, 0), (lambda _: False, 1), (lambda _: 1 // 0, 1)]
)
def test_the_command_fails_for_a_finding_and_if_nothing_is_accepted(target, code, monkeypatch):
    monkeypatch.setitem(campaign.TARGETS, "http", target)
    assert main(["--targets", "http", "--inputs", "100"]) == code
