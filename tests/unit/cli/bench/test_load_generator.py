"""The loop of a bench against a balancer that answers late, not at all, or is not there."""

import threading
from contextlib import contextmanager
from itertools import count, pairwise
from time import monotonic

import pytest

from balancer.cli.bench import load_generator
from balancer.cli.bench.schedule import BenchPlan
from balancer.protocol.wire.client_request import encode_payload
from tests.support.fakes.fake_balancer import Later, answered, balancing, silence
from tests.support.ports import free_address, free_port
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until


class Bench:
    """A load on a thread of its own, which should have begun ``late_s`` ago."""

    def __init__(self, address, timeout_s=NEVER_S, concurrency=8, rate_per_s=None, late_s=0.0):
        plan = BenchPlan(encode_payload("hello"), NEVER_S, timeout_s, concurrency, rate_per_s)
        self.ticks = []
        self.started_at = monotonic() - late_s
        self.load = load_generator.LoadGenerator(address, plan, self.started_at)
        self.stats = self.load.stats
        self.thread = threading.Thread(target=self.load.run, args=(self.ticks.append,), daemon=True)

    def wait_for_end(self):
        self.thread.join(PATIENCE_S)
        assert not self.thread.is_alive()


@contextmanager
def running_bench(address, **options):
    bench = Bench(address, **options)
    bench.thread.start()
    try:
        yield bench
    finally:
        bench.load.interrupt()
        bench.wait_for_end()


@pytest.fixture
def hurry(monkeypatch):
    """A function that puts the bench's clock forward by ``NEVER_S``.

    The clock jumps once and does not run faster. With a fast clock the client would check for
    heartbeats more often than they come, and take the balancer for frozen.
    """
    return lambda: monkeypatch.setattr(load_generator, "monotonic", lambda: monotonic() + NEVER_S)


def answering(number):
    """Answer so many requests, each after 50 ms, and no further one."""
    numbers = count()
    return lambda asked: Later(0.05, answered(asked.payload)) if next(numbers) < number else None


@pytest.mark.slow
def test_a_closed_loop_keeps_its_concurrency_and_counts_open_requests_as_interrupted():
    with balancing(answering(8)) as up, running_bench(up.address, concurrency=4) as bench:
        up.wait_for(12)
    stats = bench.stats
    assert [asked.payload for asked in up.asked] == ["hello"] * 12
    assert (stats.sent, stats.answered, stats.ok.count) == (12, 8, 8)
    assert stats.unanswered == {"interrupted": 4}
    assert stats.ok.percentiles_s((0.001,))[0] >= 0.05


def test_an_open_loop_sends_at_its_rate_although_no_request_is_answered():
    with balancing(silence) as up, running_bench(up.address, rate_per_s=200.0) as bench:
        up.wait_for(21)
    assert up.asked[20].at - bench.started_at >= 20 / 200


def test_the_latency_of_a_request_that_is_sent_late_counts_from_its_due_time():
    with balancing() as up, running_bench(up.address, rate_per_s=0.1, late_s=100.0) as bench:
        wait_until(lambda: bench.stats.ok.count >= 11)
    assert bench.stats.ok.max_s >= 100.0


def test_a_request_that_times_out_is_counted_as_unanswered(hurry):
    with balancing(silence) as up, running_bench(up.address, concurrency=3) as bench:
        up.wait_for(3)
        hurry()
        bench.wait_for_end()
    assert (bench.stats.answered, bench.stats.unanswered) == (0, {"deadline": 3})
    assert bench.stats.failed.max_s >= NEVER_S
    assert not bench.load.is_unreachable


def test_an_unreachable_address_ends_the_run_when_the_first_request_times_out():
    with running_bench(free_address(), timeout_s=0.05) as bench:
        bench.wait_for_end()
    assert bench.load.is_unreachable


def test_a_balancer_that_stops_during_the_run_fails_open_requests_but_is_not_unreachable(hurry):
    with balancing(answering(2)) as up, running_bench(up.address, concurrency=2) as bench:
        up.wait_for(4)
        up.stop()
        hurry()
        bench.wait_for_end()
    assert (bench.stats.sent, bench.stats.ok.count, bench.stats.failed.count) == (4, 2, 2)
    assert not bench.load.is_unreachable


@pytest.mark.slow
def test_open_requests_are_sent_again_to_a_restarted_balancer():
    with balancing(silence, free_port()) as up, running_bench(up.address, concurrency=4) as bench:
        up.wait_for(4)
        up.stop()
        with balancing(port=up.port):
            wait_until(lambda: bench.stats.ok.count > 4)
    assert bench.stats.failed.count == 0


@pytest.mark.slow
def test_progress_is_reported_while_answers_are_outstanding():
    with balancing(silence) as up, running_bench(up.address, concurrency=1) as bench:
        wait_until(lambda: len(bench.ticks) >= 4)
    assert all(later - earlier > 0.099 for earlier, later in pairwise(bench.ticks))
