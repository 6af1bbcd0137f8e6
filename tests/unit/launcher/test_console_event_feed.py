"""What has happened lately is kept, requests apart from the rest, and told to whoever follows."""

import pytest

from balancer.launcher.console import EVENTS_MAX, Feed, Record


def event(text: str, kind: str = "ready") -> Record:
    return {"event": kind, "text": text}


def texts(records: list[Record]) -> list[str]:
    return [record["text"] for record in records]


def test_the_latest_events_of_all_kinds_come_in_their_order() -> None:
    feed = Feed()
    for number in range(3):
        feed.publish(event(f"worker {number}"))
        feed.publish(event(f"request {number}", "refused"))
    assert texts(feed.latest(3)) == ["request 1", "worker 2", "request 2"]
    assert len(feed.latest(100)) == 6
    assert feed.latest(0) == []


def test_an_event_without_a_name_is_kept_and_published() -> None:
    feed, told = Feed(), list[Record]()
    feed.subscribe(told.append)
    feed.publish({"text": "of a balancer that knows no better"})
    assert feed.latest(1) == told == [{"text": "of a balancer that knows no better"}]


@pytest.mark.parametrize(
    "fields",
    [{"event": "try_failed"}, {"event": "hedged"}, {"event": "too_large"}, {"request": "7f3a-1"}],
)
def test_many_request_events_do_not_displace_a_death(fields: Record) -> None:
    feed = Feed()
    feed.publish(event("death", "died"))
    for number in range(2 * EVENTS_MAX):
        feed.publish({"text": str(number), **fields})
    latest = texts(feed.latest(10 * EVENTS_MAX))
    assert len(latest) == EVENTS_MAX + 1
    assert (latest[0], latest[-1]) == ("death", str(2 * EVENTS_MAX - 1))


def test_the_number_of_latest_events_may_apply_to_each_kind() -> None:
    feed = Feed()
    for kind in ("died", "refused"):
        for number in range(3):
            feed.publish(event(f"{kind} {number}", kind))
    assert texts(feed.latest(2)) == ["refused 1", "refused 2"]
    latest = texts(feed.latest(2, of_each_kind=True))
    assert latest == ["died 1", "died 2", "refused 1", "refused 2"]
    assert len(feed.latest(10**30, of_each_kind=True)) == 6
    assert feed.latest(-1, of_each_kind=True) == []


def test_subscribers_get_new_events_and_the_first_and_last_change_the_watched_state() -> None:
    feed, told = Feed(), list[str]()
    first, second = list[Record](), list[Record]()
    feed.on_watched = lambda: told.append("watched" if feed.is_watched else "unwatched")
    feed.publish(event("before"))
    feed.subscribe(first.append)
    feed.subscribe(second.append)
    feed.publish(event("both"))
    feed.unsubscribe(first.append)
    feed.publish(event("second"))
    assert told == ["watched"]
    feed.unsubscribe(second.append)
    feed.unsubscribe(second.append)
    feed.publish(event("nobody"))
    assert (texts(first), texts(second)) == (["both"], ["both", "second"])
    assert told == ["watched", "unwatched"]


def test_a_subscriber_may_unsubscribe_in_its_callback() -> None:
    feed, heard = Feed(), list[Record]()

    def leave_at_once(record: Record) -> None:
        feed.unsubscribe(leave_at_once)

    feed.subscribe(leave_at_once)
    feed.subscribe(heard.append)
    feed.publish(event("news"))
    assert texts(heard) == ["news"]
