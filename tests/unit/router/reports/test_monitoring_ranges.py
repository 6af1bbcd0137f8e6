"""What the balancer logs about a pool with a range of workers."""

from balancer.router.core.events import SlotRemoved
from tests.unit.router.reports.watched_core import watched_with_range


def test_a_pool_that_grows_gets_no_advice_about_streams():
    watched = watched_with_range()
    watched.open_stream()
    watched.wait_until(2.0)
    watched.ask()
    assert list(watched.monitoring.advice(watched.core, watched.now)) == []
    watched.tell(SlotRemoved("a-2"))
    assert len(list(watched.monitoring.advice(watched.core, watched.now))) == 1
