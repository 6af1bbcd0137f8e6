"""Links to workers, and the workers' ends of them."""

from collections.abc import Iterator

import pytest
import zmq

from balancer.router.links.link import Link
from balancer.router.links.worker_socket import Target
from tests.unit.router.links.linking import MAX_BODY_BYTES, WORKER, Dial


@pytest.fixture
def dial() -> Iterator[Dial]:
    """Opens links, and closes them in the end."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
    links: list[Link] = []

    def dial(address: str, *, is_ours: bool = False, must_ping: bool = False) -> Link:
        links.append(Link(context, Target(WORKER, address, is_ours, must_ping), MAX_BODY_BYTES))
        return links[-1]

    yield dial
    for link in links:
        link.close()
    context.term()
