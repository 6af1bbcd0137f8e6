"""A ROUTER socket with which a test plays the balancer."""

from contextlib import contextmanager

import zmq

from tests.support.ports import free_address
from tests.support.waiting import PATIENCE_S


@contextmanager
def router(**options):
    with zmq.Context() as context, context.socket(zmq.ROUTER) as socket:
        for name, value in {"linger": 0, "rcvtimeo": int(PATIENCE_S * 1000), **options}.items():
            setattr(socket, name, value)
        socket.bind(address := free_address())
        yield socket, address
