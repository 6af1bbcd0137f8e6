"""P11: under overload the workers do useful work."""

from collections import Counter
from random import Random
from statistics import mean, median

import pytest

from tests.support.core.story import START, Story, answer, comes_up, request
from tests.support.core.traffic import Job, Traffic, arrivals

WORKERS = 4
LENGTHS_S = {"equal": [0.25], "mixed": [0.05, 0.1, 0.2, 0.5, 1.0], "few long": [0.05] * 19 + [1.0]}


def jobs_at(times, lengths_s, timeout_s=3.0, client="client", **wishes):
    dice = Random(2)
    wishes = {"timeout_s": timeout_s, **wishes}
    return [Job(at, dice.choice(lengths_s), client, wishes=wishes) for at in times]


def overload(factor, lengths_s, seconds=60):
    return arrivals(Random(1), factor * WORKERS / mean(lengths_s), 0, seconds)


def statuses(jobs):
    return {job.status for job in jobs}


@pytest.mark.slow
@pytest.mark.parametrize("factor", [1.5, 3, 10])
@pytest.mark.parametrize("lengths_s", LENGTHS_S.values(), ids=LENGTHS_S)
def test_workers_do_useful_work_and_recover(factor, lengths_s):
    during = jobs_at(overload(factor, lengths_s), lengths_s)
    after = jobs_at(arrivals(Random(3), WORKERS / mean(lengths_s) / 2, 62, 70), lengths_s)
    Traffic(WORKERS, during + after)
    answered_s = sum(job.takes_s for job in during if job.status == 200 and job.ended_at <= 60)
    assert answered_s >= 0.9 * WORKERS * 60
    assert statuses(after) == {200}
    refused = [job for job in during if job.status == 503]
    assert median(job.ended_at - job.sent_at for job in refused) < 1.7  # of 3 s
    assert all(job.refusal.retry_after_s and not job.refusal.may_have_run for job in refused)


@pytest.mark.parametrize(("factor", "share"), [(1.5, 0.6), (3, 0.85), (10, 0.85)])
def test_jobs_that_take_more_than_half_of_their_timeout_get_done(factor, share):
    jobs = jobs_at(overload(factor, [2.0]), [2.0])
    Traffic(WORKERS, jobs)
    answered_s = sum(job.takes_s for job in jobs if job.status == 200 and job.ended_at <= 60)
    assert answered_s >= share * WORKERS * 60


def test_a_deadline_that_passes_in_the_queue_wastes_no_work():
    story = Story("a")
    story.at(START, request(0), request(1, timeout_s=2), request(2, timeout_s=3), request(3))
    assert story.at(START + 2.5, answer("a"))[-1] == "2 -> a (attempt 1)"


@pytest.mark.parametrize("lengths_s", [[1.0] * 8 + [0.01] * 200, [0.01] * 200 + [1.0] * 8])
def test_a_burst_that_fits_is_answered_whole(lengths_s):
    slow_past = jobs_at(range(20), [2.0])
    burst = [Job(30, takes_s, wishes={"timeout_s": 2.6}) for takes_s in lengths_s]
    impatient = jobs_at([30.5], [0.01], timeout_s=0.001, client="other")
    Traffic(WORKERS, slow_past + burst + impatient)
    assert statuses(burst) == {200}


@pytest.mark.parametrize("at", [13.5, 20.0])
def test_a_burst_that_fits_is_answered_whole_after_an_overload(at):
    burst = jobs_at([at] * 44, [0.25])
    Traffic(WORKERS, jobs_at(overload(3, [0.25], seconds=10), [0.25]) + burst)
    assert statuses(burst) == {200}


def test_a_miss_while_the_workers_load_is_no_overload():
    story = Story("-a")
    story.at(START, request(0))
    story.at(START + 100, *comes_up("a"), *[request(number) for number in range(1, 26)])
    for second in range(1, 26):
        assert story.at(START + 100 + second, answer("a"))[0] == f"{second} <- 200 from a"


def test_a_slow_first_request_costs_only_the_first_bursts():
    jobs = jobs_at([second for second in range(20) for _ in range(20)], [0.05], timeout_s=2)
    Traffic(2, jobs, warm_up_s=1.65)
    assert statuses(jobs[:20]) != {200}
    assert statuses(jobs[20:]) == {200}


@pytest.mark.parametrize("priority", [0, 1])
def test_quick_calls_are_answered_beside_long_jobs(priority):
    long = jobs_at([0, 0.5, 1, 1.5] + [2.0] * 56, [2.0], timeout_s=300)
    quick = jobs_at([3.1 + n for n in range(20)], [0.005], 1.5, "other", priority=priority)
    Traffic(WORKERS, long + quick)
    assert statuses(long + quick) == {200}


@pytest.mark.slow
def test_urgent_calls_are_answered_in_a_flood():
    urgent = jobs_at(arrivals(Random(4), 3, 0, 60), [0.01], priority=0)
    Traffic(WORKERS, jobs_at(overload(3, [0.25]), [0.25], priority=2) + urgent)
    assert statuses(urgent) == {200}


def test_a_session_that_overloads_its_worker_is_shed_beside_idle_workers():
    jobs = jobs_at(arrivals(Random(1), 10, 0, 60), [0.2], key="cart")
    Traffic(WORKERS, jobs, sticky_wait_s=None)
    ends = Counter(job.status for job in jobs)
    assert ends[200] >= 0.9 * 60 / 0.2
    assert ends[504] <= 5


@pytest.mark.slow
def test_long_and_patient_jobs_are_not_starved_by_short_ones():
    short = jobs_at(overload(2, [0.05]), [0.05])
    long = jobs_at(arrivals(Random(5), 1, 10, 60), [1.2])
    patient = jobs_at([20, 40], [8.0], timeout_s=30)
    Traffic(WORKERS, short + long + patient)
    ends = Counter(job.status for job in long)
    assert ends[200] > 15
    assert ends[504] <= 2
    assert statuses(patient) == {200}


@pytest.mark.slow
def test_a_client_with_few_requests_is_answered_beside_a_flood():
    few = jobs_at(range(60), [0.25], client="other")
    Traffic(WORKERS, jobs_at(overload(10, [0.25]), [0.25]) + few)
    assert statuses(few) == {200}
