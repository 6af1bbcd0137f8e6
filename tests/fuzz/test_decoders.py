"""The first seeds of each target, and proof that a campaign reports what goes wrong."""

import pytest

from tests.fuzz import campaign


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


def test_a_slow_input_is_a_finding(monkeypatch):
    monkeypatch.setattr(campaign, "INPUT_CPU_S_MAX", 0.05)
    result = campaign.run(lambda _: any(number < 0 for number in range(10**8)), [0])
    assert "TooSlow" in str(result.findings)
