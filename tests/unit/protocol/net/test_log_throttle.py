"""The limit for log lines, with a given time."""

from balancer.protocol.net.log_throttle import CAUSES_MAX, LOG_INTERVAL_S, LogThrottle


def test_a_cause_above_the_limit_is_logged_when_older_ones_have_expired():
    throttle = LogThrottle()
    assert all(throttle.allows(str(number), 0.0) for number in range(CAUSES_MAX))
    assert not throttle.allows("0", LOG_INTERVAL_S - 1)
    assert not throttle.allows("new", LOG_INTERVAL_S - 1)
    assert throttle.allows("new", LOG_INTERVAL_S)
    assert throttle.allows("0", LOG_INTERVAL_S)
