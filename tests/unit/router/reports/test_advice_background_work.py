"""What the log and the status say about the background work of an idle worker."""

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import WorkerId
from balancer.router.clients.failed_requests import FailedRequests
from balancer.router.core.events import IdleAnswered
from balancer.router.reports.monitoring import Monitoring
from tests.support.top.screen import NOW
from tests.unit.router.reports.watched_core import FIRST, watched_with_range


def test_background_work_is_logged_once_for_each_process():
    monitoring = Monitoring(str, FailedRequests({}, str))

    def lines(incarnation, work):
        messages = monitoring.record(NOW, IdleAnswered(WorkerId("a-1", incarnation), work), [])
        return [(message.level, message.text) for message in messages]

    line = (
        "info",
        "worker a-1 is not stopped although it is idle: it has background work (task 'x')",
    )
    assert lines(1, "") == []
    assert lines(1, "task 'x'") == [line]
    assert lines(1, "task 'y'") == []
    assert lines(2, "task 'x'") == [line]


def test_a_worker_that_is_asked_for_background_work_shows_as_idle():
    watched = watched_with_range()
    watched.wait_until(Limits().scale_down_after_s)
    assert watched.core.pools.find(FIRST).state == "asked"
    figures = watched.monitoring.snapshot(watched.core, watched.now)
    assert figures["workers"]["a-1"]["state"] == "idle"
    watched.tell(IdleAnswered(FIRST))
    assert watched.core.pools.find(FIRST) is None
    assert watched.lines == []
