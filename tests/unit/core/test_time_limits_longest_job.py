"""How long a pool remembers its longest job."""

from balancer.core.default_limits import Limits
from balancer.core.time_limits import LONG_MEMORY_S, AttemptLimits, LongestJob


def after_jobs(*jobs: tuple[float, float]) -> LongestJob:
    """Each job is its duration and its end."""
    memory = LongestJob()
    for took_s, now in jobs:
        memory.record(AttemptLimits(Limits(), now - took_s, now + 1, took_s + 1), now)
    return memory


def test_a_request_half_as_long_renews_the_memory_of_the_longest() -> None:
    assert after_jobs((40.0, 1000.0), (20.0, 2000.0)).took_s(2000.0 + LONG_MEMORY_S) == 40.0


def test_a_much_shorter_request_does_not_renew_the_memory_of_the_longest() -> None:
    assert after_jobs((40.0, 1000.0), (19.0, 2000.0)).took_s(1001.0 + LONG_MEMORY_S) == 0.0


def test_after_the_longest_is_forgotten_a_shorter_request_takes_its_place() -> None:
    later = 1001.0 + LONG_MEMORY_S
    assert after_jobs((40.0, 1000.0), (12.0, later)).took_s(later) == 12.0
