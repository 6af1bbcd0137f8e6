"""A lane has the time limit of a plain worker, and a bad request costs only its neighbours."""

from random import Random

import pytest

from balancer.router.core.events import (
    ChunkArrived,
    ChunkAsked,
    ReplyArrived,
    RequestCancelled,
    SlotAdded,
    StreamClosed,
    WorkerConnected,
    WorkerUnblocked,
)
from tests.support.core.faulty_traffic import Call, FaultyTraffic, Kind, Setup
from tests.support.core.story import (
    POOL,
    Story,
    answer,
    expired,
    ready,
    request,
    worker_id,
)
from tests.support.core.traffic import arrivals
from tests.unit.router.core.steps import answer_in, blocked, successor


def test_the_requests_of_a_blocked_loop_have_their_whole_limit() -> None:
    story = Story("a", lanes=4, try_timeout_s=120.0, deadline_s=300.0)
    story.at(1000.0, request(1, exclusive=True), request(2, exclusive=True))
    assert story.at(1002.0, blocked("a", 1), request(3)) == []
    assert story.at(1119.0, WorkerUnblocked(worker_id("a"))) == ["3 -> a (attempt 1)"]
    assert story.at(1119.0, answer_in("a", 2)) == ["2 <- 200 from a"]


def test_a_blocked_process_is_replaced_and_is_killed_at_the_limit_of_its_last_request() -> None:
    story = Story("a", "-b", lanes=4)
    story.at(1000.0, request(1))
    story.at(1001.5, request(2))
    assert story.at(1009.999, blocked("a", 1)) == []
    assert story.at(1010.0) == ["cancel 1 in a", "replace a"]
    assert story.at(1011.499) == []
    assert story.at(1011.5) == ["cancel 2 in a", "kill a for 1"]


def test_a_blocked_process_without_a_request_is_treated_like_one_that_does_not_answer() -> None:
    story = Story("a", lanes=4)
    story.at(1002.0, blocked("a"))
    assert story.at(1013.999) == []
    assert story.at(1014.0) == ["kill a"]


def test_a_blocked_process_is_killed_although_a_stream_waits_for_its_client() -> None:
    story = Story("a", lanes=4)
    first = ChunkArrived(worker_id("a")._replace(lane=1), answer("a", 206).reply)
    story.at(1000.0, request(1, stream="s"), first)
    story.at(1002.0, blocked("a"))
    assert story.at(1014.0) == ["kill a for 1"]


def test_a_process_that_cannot_be_replaced_yet_serves_beside_its_hung_thread() -> None:
    story = Story("a", lanes=4, try_timeout_s=100.0, deadline_s=300.0)
    story.at(1000.0, request(1), request(2, try_timeout_s=1.0))
    assert story.at(1003.0) == ["cancel 2 in a", "replace a"]
    story.at(1005.0, *successor("a#2"), request(3), request(4, try_timeout_s=1.0))
    assert story.at(1020.0, request(5)) == ["cancel 4 in a#2", "5 -> a#2 (attempt 1)"]


@pytest.mark.parametrize("blocker", [0, 1])
def test_an_item_that_a_blocked_process_has_read_too_late_runs_there_afterwards(blocker) -> None:
    story = Story("a", lanes=4)
    story.at(1000.0, request(1), request(2, is_item=True, timeout_s=5.0))
    story.at(1002.0, blocked("a", blocker))
    story.at(1009.0, WorkerUnblocked(worker_id("a")), answer_in("a", 1))
    too_late = ReplyArrived(worker_id("a")._replace(lane=2), expired("a").reply)
    assert story.at(1009.0, too_late) == ["2 -> a (attempt 2)"]


def test_a_request_whose_limit_passes_while_another_blocks_the_loop_runs_there_afterwards() -> None:
    story = Story("a", lanes=4)
    story.at(1000.0, request(1, try_timeout_s=20.0), request(2))
    assert story.at(1002.0, blocked("a", 1)) + story.at(1015.0) == ["cancel 2 in a", "replace a"]
    too_late = ReplyArrived(worker_id("a")._replace(lane=2), expired("a").reply)
    assert story.at(1015.5, WorkerUnblocked(worker_id("a")), too_late) == ["2 -> a (attempt 2)"]


def hang(story: Story, number: int, lane: int = 1, **wishes) -> list[str]:
    """Let a request hang in the worker ``a`` until its limit, and return what the core does from
    then until the worker has cancelled it."""
    began_at = story.now
    story.at(began_at, request(number, once=True, timeout_s=5.0, **wishes))
    cancelled = ReplyArrived(worker_id("a")._replace(lane=lane), expired("a").reply)
    return story.at(began_at + wishes.get("try_timeout_s", 10)) + story.at(story.now, cancelled)


def test_a_process_is_replaced_when_three_attempts_in_a_row_reach_their_limit() -> None:
    story = Story("a", lanes=4)
    assert ["a failing after 3 errors" in hang(story, one) for one in range(4)] == [0, 0, 1, 0]


def test_a_late_answer_shows_that_a_process_is_healthy() -> None:
    story = Story("a", lanes=4)
    hang(story, 1), hang(story, 2)
    story.at(story.now, request(3, timeout_s=5.0))
    assert story.at(story.now + 9, answer_in("a", 1))[-1] == "reply of a to 3 dropped"
    assert not any("failing" in line for line in hang(story, 4) + hang(story, 5))


def test_cancels_and_short_attempts_do_not_count_against_a_process() -> None:
    story = Story("a", lanes=8)
    said = [line for number in range(4) for line in hang(story, number, try_timeout_s=1.0)]
    for number in range(4, 8):
        said += story.at(story.now, request(number), RequestCancelled(number))
    assert len([line for line in said if line.startswith("cancel")]) == 8
    assert not any("failing" in line for line in said)


def test_an_old_stream_does_not_hide_that_all_new_requests_hang() -> None:
    story = Story("a", lanes=4)
    chunk = ChunkArrived(worker_id("a")._replace(lane=1), answer("a", 206).reply)
    story.at(1000.0, request(0, stream="s"), chunk)
    for number in range(1, 4):
        sent = story.at(story.now, ChunkAsked(request(10 + number), "s"), chunk)
        assert sent[-1] == f"{10 + number} <- 206 from a"
        said = hang(story, number, lane=2)
    assert "a failing after 3 errors" in said


def test_the_reply_to_a_cancellation_does_not_make_a_process_the_first_choice() -> None:
    story = Story("a", "b", lanes=4)
    story.at(1000.0, request(1, once=True, timeout_s=5.0), request(2), answer_in("b", 1))
    story.at(1010.0)
    cancelled = ReplyArrived(worker_id("a")._replace(lane=1), expired("a").reply)
    assert story.at(1010.0, cancelled, request(3)) == ["3 -> b (attempt 1)"]


@pytest.mark.parametrize(("is_killable", "end"), [(True, ["kill a for 2"]), (False, [])])
def test_a_remote_process_that_hangs_is_killed_by_its_supervisor(is_killable, end) -> None:
    story = Story(pools={POOL: ""})
    connected = WorkerConnected(worker_id("a"), takes_kill_orders=is_killable)
    story.at(1000.0, SlotAdded("a", POOL, is_ours=False), connected, ready("a", lanes=4))
    assert "a failing after 3 errors" in [hang(story, number) for number in range(3)][-1]
    assert story.at(story.now + 2) == end


def test_a_process_that_hangs_is_ejected_until_it_is_replaced() -> None:
    story = Story("a", "-b", lanes=4)
    hang(story, 1), hang(story, 2)
    story.at(story.now, request(3, once=True, timeout_s=5.0), *successor("b"))
    story.at(story.now + 10)
    cancelled = ReplyArrived(worker_id("a")._replace(lane=1), expired("a").reply)
    assert story.at(story.now, cancelled) == ["a ejected for 5 s"]


def test_no_neighbour_leaves_a_blocked_loop_before_its_limit() -> None:
    story = Story("a", "-b", lanes=8)
    story.at(1000.0, request(1), request(2), request(3, once=True), request(4, exclusive=True))
    assert story.at(1002.0, *successor("b"), blocked("a", 1)) == []
    assert story.at(1009.9, WorkerUnblocked(worker_id("a")), answer_in("a", 2)) == [
        "2 <- 200 from a"
    ]


def test_a_handler_that_always_blocks_the_loop_runs_no_request_twice() -> None:
    calls = [Call(at, 4, Kind.COMPUTE) for at in arrivals(Random(1), 0.7, 0, 400)]
    played = FaultyTraffic(Setup(4, lanes=32), calls).calls
    assert {call.status for call in played} == {200}
    assert sum(len(call.began_at) for call in played) == len(calls)


@pytest.mark.parametrize(("after_s", "counts"), [(30.0, True), (11.0, False)])
def test_an_application_that_gives_up_at_the_deadline_has_hung(after_s, counts) -> None:
    story = Story("a", lanes=4, try_timeout_s=30.0)
    end = ChunkArrived(worker_id("a")._replace(lane=1), answer("a", 204).reply)
    for number in range(3):
        story.at(story.now, request(number, stream=str(number), exclusive=True))
        said = story.at(story.now + after_s, StreamClosed(b"client", str(number)), end)
    assert ("a failing after 3 errors" in said) is counts


def test_requests_that_hang_together_beside_an_answer_cost_no_process() -> None:
    story = Story("a", lanes=4)
    story.at(1000.0, *[request(number, timeout_s=5.0) for number in range(3)])
    story.at(1001.0, request(3), answer_in("a", 4))
    story.at(1009.0)
    assert story.at(1010.0) == [f"cancel {number} in a" for number in range(3)]
