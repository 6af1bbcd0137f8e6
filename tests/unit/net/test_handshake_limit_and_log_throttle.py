"""The limit for handshakes and the limit for log lines, with a given time."""

from balancer.net.handshake_limit import HandshakeLimit
from balancer.net.log_throttle import CAUSES_MAX, LOG_INTERVAL_S, LogThrottle


def test_the_oldest_handshake_of_the_busiest_host_is_evicted():
    limit = HandshakeLimit(3)
    for number, host in enumerate(["calm", "busy", "busy"]):
        assert not limit.is_full
        limit.add(number, host, now=float(number))
    assert limit.is_full
    assert limit.next_to_evict() == 1
    assert limit.older_than(2.0, now=3.0) == [0, 1]
    assert (limit.remove(1), limit.remove(1)) == ("busy", "")
    assert not limit.is_full


def test_a_cause_above_the_limit_is_logged_when_older_ones_have_expired():
    throttle = LogThrottle()
    assert all(throttle.allows(str(number), 0.0) for number in range(CAUSES_MAX))
    assert not throttle.allows("0", LOG_INTERVAL_S - 1)
    assert not throttle.allows("new", LOG_INTERVAL_S - 1)
    assert throttle.allows("new", LOG_INTERVAL_S)
    assert throttle.allows("0", LOG_INTERVAL_S)
