"""Links to workers, and the workers' ends of them."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import zmq

from balancer.net.own_sockets import OwnRep
from balancer.server.links.link import Link
from balancer.server.links.local_link import LocalLink
from balancer.server.links.worker_socket import Target
from tests.support.fakes.worker_peers import OwnSocketPeer, Peer
from tests.unit.server.links.linking import MAX_BODY_BYTES, WORKER, Dial, ready


@pytest.fixture
def dial() -> Iterator[Dial]:
    """Opens links, and closes them in the end."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
    links: list[Link] = []

    def dial(
        address: str, *, own_socket_path: str = "", is_ours: bool = False, must_ping: bool = False
    ) -> Link:
        is_ours = is_ours or bool(own_socket_path)
        target = Target(WORKER, address, is_ours, must_ping, own_socket_path=own_socket_path)
        links.append((LocalLink if own_socket_path else Link)(context, target, MAX_BODY_BYTES))
        return links[-1]

    yield dial
    for link in links:
        link.close()
    context.term()


@pytest.fixture
def beside(tmp_path: Path) -> Iterator[OwnSocketPeer]:
    with closing(OwnSocketPeer(str(tmp_path / "own"))) as beside:
        yield beside


@pytest.fixture
def linked(
    dial: Dial, worker: Peer, beside: OwnSocketPeer
) -> Iterator[tuple[LocalLink, Peer, OwnSocketPeer, OwnRep]]:
    """A link that is ready, and the worker's ends of it."""
    link = ready(dial(worker.address, own_socket_path=beside.path))
    assert isinstance(link, LocalLink)
    with closing(beside.accept()) as own:
        assert list(link.read()) == []  # the handshake
        yield link, worker, beside, own
