"""A busy worker has a record of its request and of the attempt's time limits."""

from tests.support.core.story import START, Story, answer, request, worker_id


def test_an_assignment_lasts_from_the_start_of_an_attempt_to_its_late_reply():
    story = Story("a", try_timeout_s=2.0, is_ours=False)
    worker = story.core.pools.find(worker_id("a"))
    story.at(START + 1, request(7))
    assignment = worker.assignment
    assert assignment.requests == (7,)
    assert (assignment.limits.started_at, assignment.times_out_at) == (START + 1, START + 3)
    assert not assignment.has_timed_out
    story.at(START + 3)
    assert worker.assignment.has_timed_out
    story.at(START + 3, answer("a"))
    assert worker.assignment is None
