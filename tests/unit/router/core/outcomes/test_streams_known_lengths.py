"""A process with lanes that is to end waits for a response with a known length."""

from dataclasses import replace

from balancer.protocol.vocabulary import WorkerId
from balancer.router.core.events import ChunkArrived, SlotRetired, StreamKept
from tests.support.core.story import Story, request
from tests.unit.router.core.worker_replies import ENDS_STREAM, ID, asks, begins, chunk, end

LANE = WorkerId("a", 1, 1)
END = replace(end("a"), worker=LANE)


def part(*, is_progress: bool) -> ChunkArrived:
    return ChunkArrived(LANE, chunk("a").reply, is_progress)


def downloading() -> Story:
    story = Story("a", lanes=4, deadline_s=10, try_timeout_s=5)
    story.at(1000.0, begins(1), part(is_progress=True))
    return story


def goes_on(story: Story, second: int, *, is_progress: bool) -> bool:
    """Ask for a chunk, and have it arrive. Return False if the worker is not asked for it."""
    if f"{second} -> a for its next chunk" not in story.at(second, asks(second)):
        return False
    story.at(second, part(is_progress=is_progress))
    return True


def test_a_retired_process_is_released_after_the_last_chunk() -> None:
    story = downloading()
    story.at(1000.0, SlotRetired("a"))
    assert all(goes_on(story, second, is_progress=True) for second in range(1001, 1100))
    assert "a released" in story.at(1100.0, asks(2), END)


def test_empty_chunks_for_one_deadline_end_the_response() -> None:
    story = downloading()
    story.at(1000.0, SlotRetired("a"))
    assert all(goes_on(story, second, is_progress=second == 1009) for second in range(1001, 1021))
    assert ENDS_STREAM in story.at(1021.0, asks(2))


def test_a_client_that_reads_slowly_after_an_empty_chunk_is_no_stall() -> None:
    story = downloading()
    story.at(1000.0, SlotRetired("a"))
    assert goes_on(story, 1001, is_progress=False)
    assert story.at(1040.0, StreamKept(request(0).client, ID)) == []
    assert goes_on(story, 1080, is_progress=True)
    assert goes_on(story, 1081, is_progress=True)


def test_the_next_stream_of_the_lane_is_not_spared() -> None:
    story = downloading()
    story.at(1001.0, asks(2), END)
    story.at(1002.0, begins(3), part(is_progress=False), SlotRetired("a"))
    assert ENDS_STREAM in story.at(1012.0, asks(4))


def test_a_hung_neighbour_is_killed_only_after_the_response() -> None:
    story = downloading()
    story.at(1000.0, request(2, "other", once=True))
    assert all(goes_on(story, second, is_progress=True) for second in range(1001, 1100))
    assert "kill a for 2" in story.at(1100.0, asks(3), END) + story.at(1105.0)
