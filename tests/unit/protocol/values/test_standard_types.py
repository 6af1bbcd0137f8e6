"""Dates keep their zone and their instant."""

from datetime import datetime
from zoneinfo import ZoneInfo, available_timezones

import pytest

from balancer.protocol.values.payloads import unpack_value
from tests.support.values.sending import sent, tagged, written_by_hand


def test_a_repeated_hour_keeps_its_zone_and_instant():
    if "Europe/Berlin" not in available_timezones():
        pytest.skip("needs tzdata")
    value = datetime(2024, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))
    assert repr(sent(value)) == repr(value)


def test_the_instant_stays_if_the_sender_has_other_rules_for_the_zone():
    if "Europe/Berlin" not in available_timezones():
        pytest.skip("needs tzdata")
    assert_keeps_its_offset("Europe/Berlin")


def test_an_unknown_zone_leaves_the_offset():
    assert_keeps_its_offset("Europe/Atlantis")


def assert_keeps_its_offset(zone):
    text = "2024-07-01T12:00:00+01:00"
    assert unpack_value(written_by_hand(tagged("datetime", text, zone, 0))).isoformat() == text
