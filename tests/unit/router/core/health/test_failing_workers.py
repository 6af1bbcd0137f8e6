"""P12: a worker that keeps failing where others succeed is replaced, and no other."""

from random import Random

import pytest

from balancer.protocol.pool_settings import Policy, PoolSettings
from balancer.protocol.vocabulary import Batching
from balancer.router.core.actions import WorkerFailing
from balancer.router.core.events import (
    BatchReplied,
    ChunkArrived,
    RequestsArrived,
    SlotAdded,
    StreamClosed,
    WorkerConnected,
)
from tests.support.core.story import (
    POOL,
    START,
    Story,
    answer,
    comes_up,
    empty,
    forwarded_to,
    ready,
    request,
    worker_id,
)
from tests.support.core.traffic import Job, Traffic, arrivals


def failing_from(since, *slots):
    return lambda worker, now: now > since and worker.slot in slots and worker.incarnation == 1


@pytest.mark.slow
@pytest.mark.parametrize("policy", Policy)
@pytest.mark.parametrize(
    ("per_s", "takes_s", "failed_max"),
    [(20, 0.001, 9), (100, 0.02, 9), (195, 0.02, 9), (15, 0.2, 9), (6, 0.5, 10), (1.5, 2.0, 11)],
)
def test_few_requests_fail_before_a_failing_worker_is_replaced(per_s, takes_s, failed_max, policy):
    jobs = [Job(at, takes_s) for at in arrivals(Random(1), per_s, 0, 500 / per_s)]
    failing = "w0"  # it is asked first
    traffic = Traffic(4, jobs, failing_from(100 / per_s, failing), policy=policy, deadline_s=300)
    assert traffic.failing == [worker_id(failing)]
    assert 9 <= sum(job.status != 200 for job in jobs) <= failed_max


@pytest.mark.parametrize("sessions", [20, 1000])
def test_a_failing_worker_is_found_among_sessions(sessions):
    dice = Random(1)
    times = arrivals(dice, 100, 0, 10)
    jobs = [Job(at, 0.02, wishes={"key": str(dice.randrange(sessions))}) for at in times]
    assert Traffic(4, jobs, failing_from(1, "w0")).failing == [worker_id("w0")]
    assert sum(job.status != 200 for job in jobs) <= 10


def test_replacing_stops_if_the_replacement_fails_in_the_same_way():
    jobs = [Job(at, 0.02) for at in arrivals(Random(1), 20, 0, 120)]
    traffic = Traffic(4, jobs, lambda worker, now: worker.slot == "w0")
    assert traffic.failing == [worker_id("w0")]
    assert sum(job.status != 200 for job in jobs) <= 25


def test_a_replacement_that_has_succeeded_is_replaced_when_it_spoils():
    def fails(worker, now):
        return worker.slot == "w0" and now > 30 * worker.incarnation

    jobs = [Job(at, 0.02) for at in arrivals(Random(1), 20, 0, 70)]
    traffic = Traffic(4, jobs, fails, policy=Policy.ROUND_ROBIN)
    assert traffic.failing == [worker_id("w0"), worker_id("w0#2")]


@pytest.mark.slow
@pytest.mark.parametrize("slots", [("w0", "w1"), ("w0", "w1", "w2")])
def test_several_failing_workers_are_replaced(slots):
    jobs = [Job(at, 0.02) for at in arrivals(Random(1), 100, 0, 60)]
    traffic = Traffic(4, jobs, failing_from(1, *slots))
    assert sorted(worker.slot for worker in traffic.failing) == [*slots]
    assert {job.status for job in jobs[-1000:]} == {200}


def test_two_failing_workers_do_not_take_all_that_waits():
    jobs = [Job(0, 0.02) for _ in range(500)]
    assert len(Traffic(4, jobs, failing_from(0.1, "w0", "w1")).failing) == 2
    assert sum(job.status != 200 for job in jobs) <= 40


@pytest.mark.slow
@pytest.mark.parametrize("period", range(2, 9))
def test_a_failing_worker_is_found_among_bad_requests_in_a_rhythm(period):
    jobs = [Job(n / 50, 0.01, is_bad=n % period == 0) for n in range(1000)]
    assert Traffic(4, jobs, failing_from(1, "w0")).failing == [worker_id("w0")]
    assert sum(job.status != 200 and not job.is_bad for job in jobs) <= 25


@pytest.mark.parametrize("period", [3, 5, 10])
def test_a_failing_worker_is_found_among_bad_requests_that_wait(period):
    jobs = [Job(0, 0.02, is_bad=n % period == 0) for n in range(1000)]
    assert Traffic(4, jobs, failing_from(0.1, "w0")).failing == [worker_id("w0")]
    assert sum(job.status != 200 and not job.is_bad for job in jobs) <= 40


def test_a_failing_worker_is_found_among_bad_requests():
    dice = Random(1)
    jobs = [Job(at, 0.02, is_bad=dice.random() < 0.2) for at in arrivals(dice, 100, 0, 20)]
    assert Traffic(4, jobs, failing_from(1, "w0")).failing == [worker_id("w0")]


@pytest.mark.slow
@pytest.mark.parametrize("wishes", [{}, {"key": "session"}])
@pytest.mark.parametrize("good_per_s", [0.01, 10, 150])
@pytest.mark.parametrize("bad_per_s", [20, 2000])
def test_the_bad_requests_of_a_client_cost_no_worker(bad_per_s, good_per_s, wishes):
    bad = [Job(n / bad_per_s, 0, "bad", is_bad=True, wishes=wishes) for n in range(1000)]
    good = [Job(at, 0.02) for at in arrivals(Random(1), good_per_s, 0, 1000 / bad_per_s + 1)]
    assert not Traffic(4, bad + good).failing
    assert {job.status for job in bad} == {500}
    assert all(job.status == 200 for job in good)


@pytest.mark.slow
@pytest.mark.parametrize("share", [0.1, 0.35, 0.6, 0.9])
def test_bad_requests_among_good_ones_cost_no_worker(share):
    dice = Random(1)
    times = arrivals(dice, 100, 0, 40)
    jobs = [Job(at, 0.02, f"client {at}", is_bad=dice.random() < share) for at in times]
    assert not Traffic(4, jobs).failing


@pytest.mark.slow
@pytest.mark.parametrize("policy", Policy)
@pytest.mark.parametrize("workers", [2, 3, 4, 8])
def test_bad_requests_in_a_steady_rhythm_cost_no_worker(workers, policy):
    dice = Random(f"{workers} {policy}")
    rhythms = ["-" * bad + "+" * good for bad in (1, 2, 3, 7) for good in (1, workers - 1, 6)]
    rhythms += ["".join(dice.choices("+-", k=length)) for length in (5, 8, 13)]
    for rhythm in rhythms:
        apart_s, takes_s = dice.choice((0, 0.0001, 0.02)), dice.choice((0.001, 0.05))
        jobs = [
            Job(round * len(rhythm) * 0.02 + place * apart_s, takes_s, is_bad=sign == "-")
            for round in range(300 // len(rhythm))
            for place, sign in enumerate(rhythm)
        ]
        assert not Traffic(workers, jobs, policy=policy).failing, rhythm


@pytest.mark.slow
@pytest.mark.parametrize("workers", [4, 16])
@pytest.mark.parametrize("good", [1, 8, 20])
def test_a_bad_session_beside_a_busy_one_costs_no_worker(workers, good):
    are_bad = [number % (good + 1) == 0 for number in range(500)]
    jobs = [
        Job(number / 100, 0.05, is_bad=is_bad, wishes={"key": str(is_bad)})
        for number, is_bad in enumerate(are_bad)
    ]
    assert not Traffic(workers, jobs).failing


@pytest.mark.slow
@pytest.mark.parametrize("workers", [2, 4])
def test_bad_requests_leave_the_workers_their_time_for_good_ones(workers):
    good = [Job(at, 2.0) for at in arrivals(Random(1), 0.4 * workers, 0, 300)]
    Traffic(workers, good + [Job(n / 5, 0, is_bad=True) for n in range(1500)])
    assert {job.status for job in good} == {200}


@pytest.mark.parametrize("policy", Policy)
def test_no_request_waits_longer_while_all_requests_fail(policy):
    jobs = [
        Job(n / 30, 0.1, is_bad=60 <= n < 360, fails_after_s=0.1, wishes={"timeout_s": 1})
        for n in range(500)
    ]
    assert not Traffic(4, jobs, policy=policy).failing
    assert {job.status for job in jobs} == {200, 500}
    assert max(job.ended_at - job.sent_at for job in jobs) < 0.2


def fail(story, worker, numbers, status=500):
    """Return what follows from the last of these requests, which the worker fails."""
    for number in numbers:
        assert story.at(story.now, request(number)) == [f"{number} -> {worker} (attempt 1)"]
        said = story.at(story.now, answer(worker, status))
    return said


def waits_beside_a_long_job(bad, bad_before=0):
    """Return how long a good request waits that arrives together with so many bad ones. An earlier
    good request has followed ``bad_before`` bad ones."""
    before = [*[Job(0.1, 0, is_bad=True) for _ in range(bad_before)], Job(0.1, 0)]
    good = Job(1, 0)
    Traffic(2, [Job(0, 9), *before, *[Job(1, 0, is_bad=True) for _ in range(bad)], good])
    assert good.status == 200
    return good.ended_at - good.sent_at


@pytest.mark.parametrize("bad", [3, 4, 5])
def test_a_few_bad_requests_delay_a_good_one_by_less_than_a_second(bad):
    assert 0.1 <= waits_beside_a_long_job(bad) < 1


def test_a_worker_is_paused_only_after_more_errors_than_its_pool_has_recovered_from():
    assert waits_beside_a_long_job(4, bad_before=4) < 0.01
    assert waits_beside_a_long_job(5, bad_before=4) >= 0.1


def test_any_number_of_bad_requests_beside_a_long_job_cost_one_worker():
    """The good request waits until the long job ends, because the other worker is taken out."""
    assert 8 < waits_beside_a_long_job(500) < 8.2
    bad = [Job(1, 0, is_bad=True) for _ in range(500)]
    limits = {"deadline_s": 300, "try_timeout_s": 300}
    assert len(Traffic(2, [Job(0, 200), *bad], **limits).failing) == 1


@pytest.mark.parametrize("job_s", [9, 600])
def test_a_failing_worker_costs_few_requests_beside_long_jobs(job_s):
    jobs = [Job(100, job_s) for _ in range(60)]
    limits = dict.fromkeys(("deadline_s", "deadline_max_s", "try_timeout_s"), 1e6)
    assert Traffic(2, jobs, failing_from(99, "w0"), **limits).failing == [worker_id("w0")]
    assert sum(job.status != 200 for job in jobs) == 9


@pytest.mark.parametrize(("status", "limits"), [(400, {}), (500, {"ejection_s": None})])
def test_refused_requests_are_no_errors_and_ejection_can_be_off(status, limits):
    fail(Story("a", "b", **limits), "a", range(20), status)


def test_a_failing_worker_that_is_not_ours_is_ejected_for_longer_each_time():
    story, ejections = Story(pools={POOL: ""}), []
    for slot in "ab":
        story.at(START, SlotAdded(slot, POOL, is_ours=False), *comes_up(slot))
    for number in range(200):
        story.at(START + number / 4)
        slot = forwarded_to(story.at(story.now, request(number)))
        said = story.at(story.now, answer(slot, 500 if slot == "a" else 200))
        ejections += [line for line in said if "ejected" in line or "failing" in line]
    assert ejections[6:10] == [
        "a failing after 9 errors",
        "a ejected for 5 s",
        "a ejected for 10 s",
        "a ejected for 20 s",
    ]


def test_a_supervisor_replaces_a_failing_worker_once():
    story, reports = Story(settings={POOL: PoolSettings(policy=Policy.ROUND_ROBIN)}), []
    story.at(START, SlotAdded("a", POOL, is_ours=False), SlotAdded("b", POOL), *comes_up("b"))
    for first, name in ((0, "a"), (100, "a#2")):
        connected = WorkerConnected(worker_id(name), takes_kill_orders=True)
        story.at(story.now, connected, ready(name))
        for number in range(first, first + 100):
            story.at(START + number / 4)
            is_good = forwarded_to(story.at(story.now, request(number))) == "b"
            story.at(story.now, answer("b") if is_good else answer(name, 500))
            reports += [one for one in story.actions if isinstance(one, WorkerFailing)]
    assert [(one.is_supervised, one.is_repeat) for one in reports] == [(True, False), (True, True)]


def test_a_failing_worker_whose_supervisor_does_not_replace_it_is_soon_tried_again():
    story, failing_at = Story(settings={POOL: PoolSettings(policy=Policy.ROUND_ROBIN)}), None
    story.at(START, SlotAdded("a", POOL, is_ours=False), SlotAdded("b", POOL), *comes_up("b"))
    story.at(START, WorkerConnected(worker_id("a"), takes_kill_orders=True), ready("a"))
    for number in range(200):
        story.at(START + number / 4)
        name = forwarded_to(story.at(story.now, request(number)))
        if failing_at and name == "a":
            break
        story.at(story.now, answer(name, 500 if name == "a" else 200))
        if any(isinstance(one, WorkerFailing) for one in story.actions):
            failing_at = story.now
    assert 5 <= story.now - failing_at < 6


def test_a_stream_that_its_client_closes_is_a_success():
    story = Story("a", "b")
    chunk, end = (ChunkArrived(worker_id("a"), answer("a", status).reply) for status in (206, 204))
    fail(story, "a", range(2))
    story.at(START, request(2, stream="s"), chunk, StreamClosed(b"client", "s"), end)
    assert fail(story, "a", range(3, 5)) == ["4 <- 500 from a"]


def test_a_worker_on_probation_is_asked_last_after_its_pause():
    story = Story("a", "b")
    fail(story, "a", range(3))
    assert story.at(START + 5) == ["a readmitted"]
    assert story.at(story.now, request(3)) == ["3 -> b (attempt 1)"]
    assert story.at(story.now, answer("b"), request(4))[-1] == "4 -> a (attempt 1)"


def test_an_error_behind_a_declined_request_of_a_batch_counts():
    story = Story("a", batching=Batching.WHOLE, batch_max=2)
    story.at(START, RequestsArrived((request(1), request(2))))
    story.at(START, BatchReplied(worker_id("a"), (empty("a").reply, answer("a", 500).reply)))
    assert [streak.length for pool in story.core.pools for streak in pool.streaks.values()] == [1]
