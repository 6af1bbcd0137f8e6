"""How long requests take: a mean that follows slowly, and a guess that is on the safe side."""

import pytest

from balancer.router.core.pools.batch_budget import ServiceTime


def test_before_the_first_reply_one_request_fits() -> None:
    service = ServiceTime()
    assert service.mean_s == 0.0
    assert service.fit(1.0) == 1


def test_the_first_reply_sets_the_mean_and_half_of_it_as_the_deviation() -> None:
    service = ServiceTime()
    service.record(0.001, 1)
    assert service.mean_s == 0.001
    assert service.fit(0.0089) == 2  # 1 ms, and four deviations of 0.5 ms
    assert service.fit(0.0091) == 3


def test_a_batch_weighs_in_the_mean_by_its_number_of_requests() -> None:
    service = ServiceTime()
    service.record(0.032, 32)
    assert service.mean_s == pytest.approx(0.001)
    service.record(0.004, 2)
    assert service.mean_s == pytest.approx(0.001 + 0.001 * 2 / 64)
    service = ServiceTime()
    service.record(0.032, 32)
    service.record(2.0, 1000)  # however large, it counts for no more than all before
    assert service.mean_s == pytest.approx(0.0015)


def test_two_requests_fit_if_twice_the_mean_is_within_the_budget() -> None:
    """The deviation of a few requests is not known yet."""
    service = ServiceTime()
    service.record(0.0005, 1)
    assert service.fit(0.001) == 2
    for _ in range(200):
        service.record(0.00004, 2)
    assert service.fit(0.001) > 8
    service = ServiceTime()
    service.record(0.00051, 1)
    assert service.fit(0.001) == 1


def test_work_that_always_takes_the_same_fills_the_budget() -> None:
    service = ServiceTime()
    for _ in range(1000):
        service.record(0.0001, 1)
    assert service.fit(0.00101) == 10


def test_a_few_long_requests_among_many_short_ones_prevent_batches() -> None:
    service = ServiceTime()
    for number in range(2000):
        service.record(0.05 if number % 20 == 0 else 0.0001, 1)
        assert number < 20 or service.fit(0.001) == 1


def test_each_request_is_sampled_after_a_quick_one_until_batches_begin() -> None:
    service = ServiceTime()
    assert [service.should_sample(0.001) for _ in range(3)] == [True] * 3
    service.record(0.02, 1)
    service.record(0.00001, 1)
    assert service.fit(0.001) == 1
    assert [service.should_sample(0.001) for _ in range(3)] == [True] * 3


@pytest.mark.parametrize("took_s", [0.00001, 0.003, 0.005])
def test_with_steady_durations_samples_are_rare_and_have_no_short_period(took_s: float) -> None:
    service = ServiceTime()
    service.record(took_s, 1)
    asked = [number for number in range(800) if service.should_sample(0.001)]
    assert 25 <= len(asked) <= 29
    for period in (2, 3, 4, 5, 7, 8, 10):
        assert {number % period for number in asked} == set(range(period))


def test_requests_per_dispatch_is_how_many_fit_into_one_round_trip() -> None:
    service = ServiceTime()
    assert service.requests_per_dispatch() == 0
    service.record(0.00103, 10)
    assert service.requests_per_dispatch() == 4
    service.record(0.00101, 10)
    assert service.requests_per_dispatch() == 4
    service = ServiceTime()
    service.record(0.00101, 10)
    assert service.requests_per_dispatch() == 5
    service = ServiceTime()
    service.record(0.0006, 1)
    assert service.requests_per_dispatch() == 0


def test_the_fixed_cost_of_a_batch_does_not_keep_batches_small() -> None:
    """Three echoes of 3 us, and 13 for code that was not run lately, look like 7 us each."""
    service = ServiceTime()
    service.record(0.000022, 3)
    assert service.requests_per_dispatch() >= 32
    service.record(0.000022, 3)
    assert service.requests_per_dispatch() >= 32
    service = ServiceTime()
    service.record(0.000003, 1)
    service.record(0.000022, 3)
    assert service.requests_per_dispatch() >= 32
    service = ServiceTime()
    service.record(0.00004, 1)  # at least half counts as its own
    assert service.requests_per_dispatch() == 25


def test_one_slow_request_keeps_requests_per_dispatch_at_0_for_long() -> None:
    service = ServiceTime()
    service.record(0.00001, 1)
    assert service.requests_per_dispatch() == 100
    service.record(0.05, 1)
    for _ in range(9000):
        service.record(0.00001, 1)
        assert service.requests_per_dispatch() == 0
    for _ in range(7000):
        service.record(0.00001, 1)
    assert service.requests_per_dispatch() > 10


def test_a_slow_request_is_forgotten_after_as_many_batched_requests() -> None:
    service = ServiceTime()
    service.record(0.02, 1)
    for _ in range(16_000 // 32):
        service.record(0.00032, 32)
    assert service.requests_per_dispatch() > 10
