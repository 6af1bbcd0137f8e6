"""How long it is remembered that requests took long."""

from balancer.core.pools.pool import LONG_FACTOR, LONG_MEMORY_S, LearnedTimeout


def test_a_request_half_as_long_renews_the_memory_of_the_longest() -> None:
    learned = LearnedTimeout()
    learned.record(40.0, 1000.0)
    learned.record(20.0, 2000.0)
    assert learned.timeout_s(2000.0 + LONG_MEMORY_S) == LONG_FACTOR * 40.0


def test_a_much_shorter_request_does_not_renew_the_memory_of_the_longest() -> None:
    learned = LearnedTimeout()
    learned.record(40.0, 1000.0)
    learned.record(19.0, 2000.0)
    assert learned.timeout_s(1001.0 + LONG_MEMORY_S) == 0.0


def test_after_the_longest_is_forgotten_a_shorter_request_sets_the_timeout() -> None:
    learned = LearnedTimeout()
    learned.record(40.0, 1000.0)
    later = 1001.0 + LONG_MEMORY_S
    learned.record(12.0, later)
    assert learned.timeout_s(later) == LONG_FACTOR * 12.0
