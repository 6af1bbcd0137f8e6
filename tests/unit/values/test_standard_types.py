"""Dates keep their zone and their instant."""

from datetime import datetime
from zoneinfo import ZoneInfo, available_timezones

import msgpack
import pytest

from balancer.values.payloads import unpack_value
from balancer.wire.payloads.typed_payload import head_for
from tests.unit.values.sending import sent


def test_a_repeated_hour_keeps_its_zone_and_instant():
    if "Europe/Berlin" not in available_timezones():
        pytest.skip("needs tzdata")
    value = datetime(2024, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))
    assert repr(sent(value)) == repr(value)


def test_the_instant_stays_if_the_sender_has_other_rules_for_the_zone():
    if "Europe/Berlin" not in available_timezones():
        pytest.skip("needs tzdata")
    types, text = ["datetime", "Europe/Berlin", 0], "2024-07-01T12:00:00+01:00"
    assert unpack_value(head_for(msgpack.packb(types)) + msgpack.packb(text)).isoformat() == text
