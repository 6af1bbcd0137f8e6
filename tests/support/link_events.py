"""Read the events of the balancer's link to a worker."""

import select

from balancer.router.core.events import Event
from balancer.router.links.link import Link
from tests.support.waiting import PATIENCE_S, wait_until


def read_until(link: Link, kind: type[Event]) -> list[Event]:
    """What the link tells, up to the first event of that kind."""
    events = list(link.read())

    def read_more() -> None:
        assert select.select(link.filenos(), [], [], PATIENCE_S)[0], f"nothing after {events}"
        events.extend(link.read())

    wait_until(lambda: kind in map(type, events), what=kind.__name__, step=read_more)
    return events
