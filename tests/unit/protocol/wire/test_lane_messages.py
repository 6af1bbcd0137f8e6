"""The messages between a balancer and a worker with lanes are read as they were written."""

import msgpack
import pytest

from balancer.protocol.wire import lane_messages
from balancer.protocol.wire.lane_messages import Notice, lane_frame, lane_of
from balancer.protocol.wire.size_limits import LANES_MAX


def test_the_number_of_a_lane_is_two_big_endian_bytes():
    assert lane_frame(258) == b"\x01\x02"
    assert list(map(lane_of, [b"\x01\x02", lane_messages.PROCESS, b"\x01"])) == [258, 0, -1]


def test_a_notice_arrives_and_an_invalid_one_has_no_op():
    notice = Notice("blocked", 7)
    assert lane_messages.decode_notice(lane_messages.encode_notice(notice)) == notice
    for frame in (b"\xc1", msgpack.packb({"op": 1, "lane": "7"})):
        assert lane_messages.decode_notice([frame, b""]) == Notice("", 0)


def test_a_pulse_names_the_lanes_whose_requests_may_have_ended():
    header, ended = lane_messages.encode_pulse([3, 300])
    assert header == lane_messages.PULSE[0]
    assert list(map(lane_of, lane_messages.lanes_in_pulse(ended))) == [3, 300]


@pytest.mark.parametrize(("offered", "used"), [(LANES_MAX, LANES_MAX), (0, 1), (LANES_MAX + 1, 1)])
def test_a_pong_gives_the_number_of_lanes_if_that_is_valid(offered, used):
    assert lane_messages.lanes_in_pong([lane_messages.encode_pong(offered)]) == used
