"""A frontend at a Unix socket, and its clients."""

from contextlib import closing

import pytest
import zmq

from tests.support.waiting import PATIENCE_S
from tests.unit.router.clients.frontend_loop import Loop


@pytest.fixture
def loop(tmp_path):
    with closing(Loop()) as loop:
        loop.frontend.bind(f"ipc://{tmp_path}/clients")
        yield loop


@pytest.fixture
def connect(loop):
    """Open DEALER sockets with the given options. They are closed before the frontend."""
    context = zmq.Context()
    clients = []

    def connect(address=None, **options):
        clients.append(client := context.socket(zmq.DEALER))
        client.rcvtimeo = int(PATIENCE_S * 1000)
        for name, value in options.items():
            setattr(client, name, value)
        client.connect(address or loop.frontend.address)
        return client

    yield connect
    context.destroy(0)
