"""P11: under overload the workers do useful work."""

from collections import Counter
from random import Random
from statistics import mean, median

import pytest

from balancer.core.events import Reason
from tests.core.story import START, Story, answer, comes_up, request
from tests.core.traffic import Job, Traffic, arrivals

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
    assert median(job.ended_at - job.sent_at for job in refused) < 1.0
    assert all(job.refusal.retry_after_s and not job.refusal.may_have_run for job in refused)


def test_a_request_that_cannot_finish_gives_way_to_one_that_can():
    story = Story("a")
    for number in range(3):
        story.at(START + number, request(number))
        story.at(START + number + 0.5, answer("a"))
    story.at(START + 3, request(3), request(4, timeout_s=0.7), request(5))
    said = story.at(START + 3.5, answer("a"))
    assert said == ["3 <- 200 from a", "4 <- 503 queue_full", "5 -> a (attempt 1)"]
    assert story.refusal().reason is Reason.QUEUE_FULL
    story.at(START + 3.5, request(6, timeout_s=0.7))
    assert story.at(START + 4, answer("a")) == ["5 <- 200 from a", "6 -> a (attempt 1)"]


@pytest.mark.parametrize("lengths_s", [[1.0] * 8 + [0.01] * 200, [0.01] * 200 + [1.0] * 8])
def test_a_burst_that_fits_is_answered_whole(lengths_s):
    slow_past = jobs_at(range(20), [2.0])
    burst = [Job(30, takes_s, wishes={"timeout_s": 2.6}) for takes_s in lengths_s]
    impatient = jobs_at([30.5], [0.01], timeout_s=0.001, client="other")
    Traffic(WORKERS, slow_past + burst + impatient)
    assert statuses(burst) == {200}


def test_a_burst_that_fits_is_answered_whole_after_an_overload():
    burst = jobs_at([20.0] * 44, [0.25])
    Traffic(WORKERS, jobs_at(overload(3, [0.25], seconds=10), [0.25]) + burst)
    assert statuses(burst) == {200}


def test_a_miss_while_the_workers_load_is_no_overload():
    story = Story("-a")
    story.at(START, request(0))
    story.at(START + 100, *comes_up("a"), *[request(number) for number in range(1, 26)])
    for second in range(1, 26):
        assert story.at(START + 100 + second, answer("a"))[0] == f"{second} <- 200 from a"


def test_slow_first_requests_are_no_estimate():
    first = jobs_at([0.0] * WORKERS, [2.0])
    steady = jobs_at(arrivals(Random(1), 50, 0.01, 5), [0.01])
    Traffic(WORKERS, first + steady)
    assert statuses(steady) == {200}


def test_a_slow_route_is_no_estimate_for_another():
    slow = jobs_at([n / 2 for n in range(20)] + [10.0] * 8, [2.0], timeout_s=30, route="slow")
    quick = jobs_at([10.5], [0.01], timeout_s=1.75, client="other", route="quick")
    Traffic(WORKERS, slow + quick)
    assert statuses(slow + quick) == {200}


def test_a_long_job_is_not_starved_by_an_estimate_from_short_ones():
    short = jobs_at(overload(2, [0.05]), [0.05])
    long = [Job(at, 1.2, wishes={"timeout_s": 3.0}) for at in range(10, 60)]
    patient = jobs_at([20, 40], [8.0], timeout_s=30)
    Traffic(WORKERS, short + long + patient)
    ends = Counter(job.status for job in long)
    assert ends[200] > 15
    assert ends[504] <= 2
    assert statuses(patient) == {200}


def test_a_client_with_few_requests_is_answered_beside_a_flood():
    few = jobs_at(range(60), [0.25], client="other")
    Traffic(WORKERS, jobs_at(overload(10, [0.25]), [0.25]) + few)
    assert statuses(few) == {200}
