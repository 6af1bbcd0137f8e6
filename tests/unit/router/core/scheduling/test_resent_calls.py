"""A resent call takes over the run with its id, or waits for that run's end."""

from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import CHUNK_STATUS, END_STATUS, Batching, Outcome, WorkerReply
from balancer.router.core.events import (
    ChunkArrived,
    RequestCancelled,
    RequestsArrived,
    RunsInherited,
)
from tests.support.core.story import (
    START,
    Story,
    answer,
    comes_up,
    dies,
    forwarded_to,
    leaves,
    replies,
    request,
    worker_id,
)


def first(number=1, call=b"call", **wishes):
    return request(number, "old", call=call, **wishes)


def again(number=2, call=b"call", resent=1, **wishes):
    return request(number, f"new {resent}", call=call, resent=resent, **wishes)


def chunk(worker, status=CHUNK_STATUS):
    return ChunkArrived(worker_id(worker), WorkerReply(Outcome.ANSWER, status))


def test_the_call_takes_over_its_run_whether_or_not_the_cut_was_noticed():
    for events in [leaves("old"), again()], [again()]:
        story = Story("a", "b")
        worker = forwarded_to(story.at(START, first()))
        assert story.at(START + 1, *events) == ["1 forgotten"]
        assert story.at(START + 2, answer(worker)) == [f"2 <- 200 from {worker}"]


def test_a_run_that_was_taken_over_keeps_its_limit_and_fails_over():
    story = Story("a", "-b", replaces_killed=True)
    story.at(START, first(), *comes_up("b"))
    story.at(START + 9, again())
    assert story.at(START + 10) == ["kill a for 2", "2 -> b (attempt 2)"]


def test_each_call_of_a_batch_gets_its_own_reply():
    story = Story("a", batching=Batching.WHOLE, batch_max=2)
    story.know(0.0001)
    both = RequestsArrived((first(1, b"x"), first(2, b"y")))
    assert story.at(START, both) == ["1, 2 -> a together"]
    story.at(START, leaves("old"), again(3, b"y"))
    said = story.at(START, replies("a", Outcome.EMPTY, Outcome.ANSWER))
    assert said == ["reply of a to 1 dropped", "3 <- 200 from a"]


def test_a_copy_that_is_still_queued_or_comes_late_does_not_run():
    story = Story("a")
    story.at(START, request(9), first())
    assert story.at(START, again(2, resent=2)) == ["1 forgotten"]
    assert story.at(START, again(3), first(4)) == ["3 forgotten", "4 forgotten"]
    assert story.at(START, answer("a")) == ["9 <- 200 from a", "2 -> a (attempt 1)"]


def test_requests_that_are_not_resent_may_have_the_same_id():
    story = Story("a", "b")
    assert len(story.at(START, first(1), first(2))) == 2


def test_the_call_waits_for_a_process_that_is_being_killed():
    story = Story("a", "-b", ends_killed=False)
    story.at(START, first(), *comes_up("b"))
    assert story.at(START + 10, leaves("old")) == ["1 forgotten", "kill a for 1"]
    assert story.at(START + 11, again()) + story.at(START + 12, dies("a")) == []
    assert story.at(START + 13) == ["2 -> b (attempt 1)"]


def test_the_call_does_not_wait_beyond_the_limit_of_a_run_that_cannot_be_ended():
    story = Story("a", "-b", is_ours=False)
    story.at(START, first(), *comes_up("b"), leaves("old"))
    assert story.at(START + 11, again()) == ["2 -> b (attempt 1)"]


def test_a_stream_whose_first_chunk_is_lost_ends_before_it_begins_again():
    story = Story("a", "-b")
    story.at(START, first(stream="s"), *comes_up("b"), chunk("a"))
    assert story.at(START + 1, again(stream="s")) == ["end the stream of a"]
    assert story.at(START + 2, chunk("a", END_STATUS)) == []
    assert story.at(START + 3) == ["2 -> a (attempt 1)"]


def test_the_run_of_a_web_application_is_not_taken_over():
    story = Story("a")
    story.at(START, first(route=APP_ROUTE), leaves("old"), again(route=APP_ROUTE))
    assert story.at(START + 1, answer("a")) == ["reply of a to 1 dropped"]
    assert story.at(START + 2) == ["2 -> a (attempt 1)"]


def test_only_the_calls_of_inherited_runs_wait_and_they_can_be_cancelled():
    story = Story("a")
    story.at(START, RunsInherited(frozenset([b"x", b"y"])), again(1, b"x"), again(2, b"y"))
    assert story.at(START, again(3, b"z"), answer("a")) == ["3 -> a (attempt 1)", "3 <- 200 from a"]
    assert story.at(START + 1, RequestCancelled(1)) == ["1 forgotten"]
    assert story.at(START + 2, RunsInherited(frozenset())) == ["2 -> a (attempt 1)"]


def test_a_call_that_waits_until_its_deadline_is_told_why():
    story = Story("a")
    story.at(START, RunsInherited(frozenset([b"call"])), again())
    assert story.at(START + 30) == ["2 <- 504 deadline"]
    assert "for its last run to end" in story.refusal().detail
