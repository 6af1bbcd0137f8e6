"""A worker that yields its result in chunks is asked for each one, and keeps the request."""

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import NO_ROUTE, PoolSettings
from balancer.protocol.vocabulary import Batching, ClientId
from balancer.router.core.events import (
    DrainStarted,
    Event,
    Reconfigured,
    RequestsArrived,
    SlotRetired,
    StreamKept,
)
from tests.support.core.story import (
    POOL,
    Story,
    answer,
    comes_up,
    connects,
    dies,
    empty,
    garbled,
    leaves,
    ready,
    request,
    undelivered,
)
from tests.unit.router.core.worker_replies import ENDS_STREAM, ID, asks, begins, chunk, closes, end


def streaming(*workers: str, **limits: object) -> Story:
    """A core whose worker ``a`` has sent the first chunk to a client and waits."""
    story = Story(*workers, **limits)
    assert story.at(1000.0, begins(1)) == ["1 -> a (attempt 1)"]
    assert story.at(1001.0, chunk("a")) == ["1 <- 206 from a"]
    return story


def test_each_chunk_is_asked_for_and_the_worker_is_free_after_the_last() -> None:
    story = streaming("a")
    assert story.at(1002.0, request(9, "other")) == []
    assert story.at(1003.0, asks(2)) == ["2 -> a for its next chunk"]
    assert story.at(1004.0, chunk("a")) == ["2 <- 206 from a"]
    assert story.at(1005.0, asks(3)) == ["3 -> a for its next chunk"]
    assert story.at(1006.0, end("a")) == ["3 <- 204 from a", "9 -> a (attempt 1)"]
    assert story.at(1007.0, asks(4)) == ["4 <- 503 stream_over; may have run"]


def test_a_handler_that_returns_its_result_gives_an_ordinary_answer() -> None:
    story = Story("a")
    story.at(1000.0, begins(1))
    assert story.at(1001.0, answer("a")) == ["1 <- 200 from a"]
    assert story.at(1002.0, request(2)) == ["2 -> a (attempt 1)"]


def test_before_the_first_chunk_another_worker_takes_over() -> None:
    story = Story("a", "b")
    story.at(1000.0, begins(1))
    assert story.at(1001.0, dies("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1002.0, chunk("b")) == ["1 <- 206 from b after 2 attempts; a died"]


@pytest.mark.parametrize(
    ("event", "why"),
    [(dies("a"), "died"), (undelivered("a"), "died"), (empty("a"), "empty")],
)
def test_after_the_first_chunk_no_other_worker_gets_the_stream(event: Event, why: str) -> None:
    story = streaming("a", "b")
    story.at(1002.0, asks(2))
    refused = f"2 <- 503 exhausted after 1 attempt; a {why}" + "; may have run" * (why == "died")
    assert story.at(1003.0, event) == [refused]
    assert story.at(1004.0, asks(3)) == ["3 <- 503 stream_over; may have run"]


def test_a_reload_does_not_give_the_stream_to_another_worker() -> None:
    story = streaming("a", "b")
    story.at(1002.0, asks(2))
    settings = {POOL: PoolSettings(routes=("*", NO_ROUTE))}
    story.at(1003.0, Reconfigured(Limits(), (POOL,), settings))
    assert story.at(1004.0, dies("a")) == [
        "2 <- 503 exhausted after 1 attempt; a died; may have run"
    ]


def test_after_a_death_between_two_chunks_the_next_chunk_is_refused() -> None:
    story = streaming("a")
    story.at(1002.0, dies("a"), *comes_up("a#2"))
    assert story.at(1003.0, asks(2)) == ["2 <- 503 stream_over; may have run"]
    assert story.at(1004.0, request(3)) == ["3 -> a#2 (attempt 1)"]


# --- clients that want no more --------------------------------------------------------------------


@pytest.mark.parametrize("event", [closes(), leaves()])
def test_the_stream_of_a_client_that_wants_no_more_ends(event: Event) -> None:
    story = streaming("a")
    story.at(1001.5, request(9, "other"))
    assert story.at(1002.0, event) == [ENDS_STREAM]
    assert story.at(1002.1, end("a")) == ["9 -> a (attempt 1)"]


@pytest.mark.parametrize("event", [closes(), leaves()])
def test_a_stream_that_is_closed_during_a_chunk_ends_after_that_chunk(event: Event) -> None:
    story = streaming("a")
    story.at(1002.0, asks(2), request(9, "other"))
    assert story.at(1003.0, event) == ["2 forgotten"]
    assert story.at(1004.0, chunk("a")) == [ENDS_STREAM]
    assert story.at(1004.1, end("a")) == ["9 -> a (attempt 1)"]


def test_a_client_that_leaves_before_the_first_chunk_gets_none() -> None:
    story = Story("a")
    story.at(1000.0, begins(1))
    assert story.at(1001.0, closes()) == ["1 forgotten"]
    assert story.at(1002.0, chunk("a")) == [ENDS_STREAM]
    assert story.at(1002.1, end("a"), request(2)) == ["2 -> a (attempt 1)"]


def test_a_client_that_does_not_ask_loses_its_stream_after_a_while() -> None:
    story = streaming("a", stream_idle_s=60.0)
    assert story.at(1060.9) == []
    assert story.at(1061.0) == [ENDS_STREAM]
    assert story.at(1061.1, end("a")) == []
    assert story.at(1062.0, asks(2)) == ["2 <- 503 stream_over; may have run"]


def test_a_worker_that_does_not_end_its_stream_is_killed() -> None:
    story = streaming("a", try_timeout_s=10.0)
    assert story.at(1002.0, closes()) == [ENDS_STREAM]
    assert story.at(1011.9) == []
    assert story.at(1012.0) == ["kill a for 1"]


def test_only_its_own_client_can_continue_or_close_a_stream() -> None:
    story = streaming("a")
    assert story.at(1002.0, asks(2, "other")) == ["2 <- 503 stream_over; may have run"]
    assert story.at(1003.0, closes("other"), leaves("other")) == []
    assert story.at(1004.0, asks(3)) == ["3 -> a for its next chunk"]


def test_a_second_request_for_a_chunk_is_refused_while_the_first_is_open() -> None:
    story = streaming("a")
    story.at(1002.0, asks(2))
    assert story.at(1003.0, asks(3)) == ["3 <- 503 stream_over; may have run"]
    assert story.at(1004.0, chunk("a")) == ["2 <- 206 from a"]


def test_a_new_stream_with_the_same_id_ends_the_earlier_one() -> None:
    story = streaming("a", "b")
    assert story.at(1002.0, begins(2)) == ["2 -> b (attempt 1)"]
    assert story.at(1003.0, chunk("b")) == [ENDS_STREAM, "2 <- 206 from b"]
    assert story.at(1004.0, asks(3)) == ["3 -> b for its next chunk"]


# --- time -----------------------------------------------------------------------------------------


def test_the_timeout_of_each_chunk_begins_when_it_is_requested() -> None:
    story = streaming("a", deadline_s=30.0, try_timeout_s=10.0)
    for second in range(1, 100):
        at = 1001.0 + 9 * second
        assert story.at(at, asks(2 * second)) == [f"{2 * second} -> a for its next chunk"]
        assert story.at(at + 8.9, chunk("a")) == [f"{2 * second} <- 206 from a"]


def test_a_chunk_that_takes_too_long_ends_the_stream_and_its_worker() -> None:
    story = streaming("a", "b", try_timeout_s=10.0)
    story.at(1002.0, asks(2))
    assert story.at(1012.0) == [
        "kill a for 2",
        "2 <- 503 exhausted after 1 attempt; a timeout; may have run",
    ]


def test_a_late_chunk_for_which_nobody_waits_ends_the_stream() -> None:
    story = streaming("a", try_timeout_s=10.0, is_ours=False)
    story.at(1002.0, asks(2))
    story.at(1012.0)
    assert story.at(1013.0, chunk("a")) == [ENDS_STREAM]
    assert story.at(1013.1, end("a"), request(3)) == ["3 -> a (attempt 1)"]


def test_with_a_default_limit_a_chunk_may_take_all_of_its_timeout() -> None:
    story = streaming("a", "b", has_default_limit=True)
    story.at(1002.0, asks(2, timeout_s=20.0))
    assert story.at(1021.9, chunk("a")) == ["2 <- 206 from a"]
    assert story.at(1022.0, asks(3)) == ["3 -> a for its next chunk"]
    assert story.at(1031.9) == []
    assert story.at(1032.0)[0] == "kill a for 3"


def test_an_ejected_worker_that_sends_a_chunk_is_in_rotation_again() -> None:
    story = Story("a", "b", ejection_tries=1, ejection_s=60.0)
    story.at(1000.0, request(1, once=True), garbled("a"))
    story.at(1001.0, dies("b"), begins(2))
    assert story.at(1002.0, request(3)) == []
    assert story.at(1002.0, chunk("a")) == ["2 <- 206 from a"]
    assert story.at(1003.0, asks(4)) == ["4 -> a for its next chunk"]
    assert story.at(1004.0, end("a")) == ["4 <- 204 from a", "3 -> a (attempt 1)"]


def test_of_two_workers_with_the_stream_the_slower_one_ends_it() -> None:
    story = Story("a", "b", hedge_after=1.0, tries_per_hedge=1)
    story.at(1000.0, begins(1))
    assert story.at(1002.0) == ["1 -> b beside a (attempt 2)"]
    assert story.at(1003.0, chunk("b"))[-1].startswith("1 <- 206 from b")
    assert story.at(1004.0, chunk("a")) == [ENDS_STREAM]
    assert story.at(1005.0, asks(2)) == ["2 -> b for its next chunk"]


def test_no_other_worker_is_asked_for_the_next_chunk_however_slow_it_is() -> None:
    story = streaming("a", "b", hedge_after=3.0, tries_per_hedge=1)
    story.at(1002.0, asks(2))
    assert story.at(1009.0) == []
    assert story.at(1009.0, chunk("a")) == ["2 <- 206 from a"]


# --- the cluster changes --------------------------------------------------------------------------


def test_a_retired_worker_finishes_its_stream() -> None:
    story = streaming("a")
    assert story.at(1002.0, SlotRetired("a")) == []
    assert story.at(1003.0, asks(2)) == ["2 -> a for its next chunk"]
    assert story.at(1004.0, chunk("a"), asks(3)) == [
        "2 <- 206 from a",
        "3 -> a for its next chunk",
    ]
    assert story.at(1005.0, end("a")) == ["3 <- 204 from a", "a released"]


def test_a_worker_is_replaced_only_after_its_stream() -> None:
    story = streaming("a")
    assert story.at(1002.0, connects("a#2", beside_older=True), ready("a#2")) == []
    assert story.at(1003.0, request(7)) == ["7 -> a#2 (attempt 1)"]
    assert story.at(1004.0, asks(2)) == ["2 -> a for its next chunk"]
    assert story.at(1005.0, end("a")) == ["2 <- 204 from a", "a released"]


def test_a_stopping_cluster_finishes_its_streams() -> None:
    story = streaming("a")
    story.at(1002.0, DrainStarted(10.0))
    assert not story.core.drained
    assert story.at(1003.0, begins(2, "other")) == ["2 <- 503 draining"]
    assert story.at(1004.0, asks(3)) == ["3 -> a for its next chunk"]
    assert story.at(1005.0, end("a")) == ["3 <- 204 from a"]
    assert story.core.drained


def test_a_stopping_cluster_waits_for_no_stream_after_its_time() -> None:
    story = streaming("a")
    story.at(1002.0, DrainStarted(10.0))
    story.at(1012.0)
    assert story.core.drained


# --- other requests -------------------------------------------------------------------------------


def test_a_stream_shares_no_batch() -> None:
    story = Story("a", batching=Batching.WHOLE, batch_max=8)
    story.at(1000.0, request(1))
    assert story.at(1000.1, RequestsArrived((request(2), request(3))), begins(4)) == []
    assert story.at(1000.2, answer("a"))[-1] == "2, 3 -> a together"


def test_a_chunk_for_which_no_client_has_asked_is_an_invalid_reply() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1001.0, chunk("a")) == ["1 -> b (attempt 2)"]


def test_with_an_open_stream_clients_are_read_although_no_worker_is_idle() -> None:
    story = Story("a")
    story.at(1000.0, begins(1))
    assert story.core.has_no_idle_worker
    story.at(1001.0, chunk("a"))
    assert not story.core.has_no_idle_worker
    story.at(1002.0, asks(2))
    assert story.core.has_no_idle_worker


def test_nothing_is_kept_of_streams_that_have_ended() -> None:
    story = Story("a")
    for number in range(1, 1000, 2):
        client = f"client {number}"
        story.at(1000.0, begins(number, client), chunk("a"))
        story.at(1000.0, asks(number + 1, client), answer("a", 500))
    assert len(story.core._streams._streams) < 100
    assert not story.core._streams.are_open


def test_a_client_that_keeps_its_stream_gets_the_idle_time_again() -> None:
    story = streaming("a", stream_idle_s=60.0)
    assert story.at(1050.0, StreamKept(ClientId(b"client"), ID)) == []
    assert story.at(1109.9) == []
    assert story.at(1110.0) == [ENDS_STREAM]
    assert story.at(1110.1, StreamKept(ClientId(b"client"), ID), end("a")) == []
