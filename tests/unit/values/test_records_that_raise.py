"""A StopIteration of the user's code fails a list of records, and does not shorten it."""

from dataclasses import dataclass
from datetime import datetime, timedelta, tzinfo

import pytest

from balancer import register_type
from balancer.values.payloads import pack_value, unpack_value
from balancer.values.unsendable import Unsendable
from balancer.wire.encoding import WireError


@register_type
@dataclass
class StopsWhenBuilt:
    number: int

    def __post_init__(self):
        if self.number < 0:
            raise StopIteration


@dataclass
class StopsWhenRead:
    number: int

    def __getattribute__(self, name):
        if (value := super().__getattribute__(name)) == 5:
            raise StopIteration
        return value


class StoppingZone(tzinfo):
    def utcoffset(self, time):
        if time.day == 5:
            raise StopIteration
        return timedelta(0)


def test_a_record_that_raises_at_the_receiver():
    records = [StopsWhenBuilt(number) for number in range(100)]
    records[5].number = -1
    with pytest.raises(WireError, match=r"\[5\].*StopIteration"):
        unpack_value(pack_value(records))


def test_a_record_that_raises_at_the_sender():
    with pytest.raises(Unsendable, match="StopIteration"):
        pack_value([StopsWhenRead(number) for number in range(100)])


def test_a_time_zone_that_raises():
    zone = StoppingZone()
    with pytest.raises(StopIteration):
        pack_value([datetime(2024, 1, day, tzinfo=zone) for day in range(1, 30)])
