"""Workers come into rotation, and slots are added and removed."""

from balancer.router.core.events import SlotAdded, SlotRemoved
from tests.support.core.story import Story, answer, comes_up, connects, dies, ready, request


def test_a_worker_gets_nothing_before_it_is_ready() -> None:
    story = Story("-a")
    assert story.at(1000.0, request(1), connects("a")) == []
    assert story.at(1000.5, ready("a")) == ["1 -> a (attempt 1)"]


def test_a_worker_that_connects_and_never_gets_ready_is_killed() -> None:
    story = Story("-a", try_timeout_s=10.0)
    story.at(1000.0, connects("a"))
    assert story.at(1011.999) == []
    assert story.at(1012.0) == ["kill a"]


def test_a_worker_that_got_ready_or_died_is_not_killed_for_its_start() -> None:
    story = Story("-a", "-b", "-c")
    story.at(1000.0, connects("a"), connects("b"))
    story.at(1000.5, ready("a"), dies("b"))
    assert story.at(1100.0) == []


def test_an_added_slot_serves_once_its_worker_is_up() -> None:
    story = Story("a")
    story.at(1000.0, request(1), request(2))
    assert story.at(1000.1, SlotAdded("b", "echo")) == []
    assert story.at(1000.2, *comes_up("b")) == ["2 -> b (attempt 1)"]


def test_a_removed_slot_is_not_waited_for() -> None:
    story = Story("-a", revive_grace_s=9.0)
    story.at(1000.0, request(1))
    assert story.at(1000.5, SlotRemoved("a")) == ["1 <- 503 no_workers"]
    assert story.at(1000.6, *comes_up("a#2")) == []


def test_the_request_of_a_removed_worker_goes_on_elsewhere() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1000.1, SlotRemoved("a")) == ["1 -> b (attempt 2)"]
    assert story.at(1000.2, answer("a"), dies("a")) == []
    assert story.at(1000.3, answer("b")) == ["1 <- 200 from b after 2 attempts; a died"]


def test_removing_a_slot_that_is_not_there_is_harmless() -> None:
    assert Story("a").at(1000.0, SlotRemoved("b"), SlotRemoved("a"), SlotRemoved("a")) == []


def test_a_worker_that_is_starting_is_waited_for_as_long_as_the_request_lives() -> None:
    story = Story("-a")
    assert story.at(1000.0, request(1)) == []
    assert story.at(1029.0) == []
    assert story.at(1029.5, *comes_up("a")) == ["1 -> a (attempt 1)"]


def test_a_worker_of_a_new_slot_is_waited_for_by_those_that_wait_already() -> None:
    story = Story(pools={"x": ""})
    story.at(1000.0, SlotAdded("x", "x", is_ours=False), request(1))
    story.at(1000.9, SlotAdded("a", "x"))
    assert story.at(1002.0) == []
    assert story.at(1002.5, *comes_up("a")) == ["1 -> a (attempt 1)"]


def test_a_worker_that_died_is_waited_for_as_long_as_the_request_lives() -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    assert story.at(1001.0, dies("a")) == []
    assert story.at(1025.0, *comes_up("a#2")) == ["1 -> a#2 (attempt 2)"]
