"""Links to workers, and the workers' ends of them."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import zmq

from balancer.net.req_rep_stream import RepStream
from balancer.server.links.link import Link
from balancer.server.links.local_link import LocalLink
from balancer.server.links.worker_socket import Target
from tests.support.fakes.worker_peers import Peer, StreamPeer
from tests.unit.server.links.linking import MAX_BODY_BYTES, WORKER, Dial, ready


@pytest.fixture
def dial() -> Iterator[Dial]:
    """Opens links, and closes them in the end."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
    links: list[Link] = []

    def dial(
        address: str, *, stream_path: str = "", is_ours: bool = False, must_ping: bool = False
    ) -> Link:
        is_ours = is_ours or bool(stream_path)
        target = Target(WORKER, address, is_ours, must_ping, stream_path=stream_path)
        links.append((LocalLink if stream_path else Link)(context, target, MAX_BODY_BYTES))
        return links[-1]

    yield dial
    for link in links:
        link.close()
    context.term()


@pytest.fixture
def beside(tmp_path: Path) -> Iterator[StreamPeer]:
    with closing(StreamPeer(str(tmp_path / "stream"))) as beside:
        yield beside


@pytest.fixture
def streaming(
    dial: Dial, worker: Peer, beside: StreamPeer
) -> Iterator[tuple[LocalLink, Peer, StreamPeer, RepStream]]:
    """A link that is ready, and the worker's ends of it."""
    link = ready(dial(worker.address, stream_path=beside.path))
    assert isinstance(link, LocalLink)
    with closing(beside.accept()) as stream:
        assert list(link.read()) == []  # the handshake
        yield link, worker, beside, stream
