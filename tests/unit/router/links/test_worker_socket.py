"""The socket to a worker has the type and the options that the failover relies on."""

from contextlib import closing

import pytest
import zmq

from balancer.protocol.vocabulary import WorkerId
from balancer.router.links.worker_socket import Target, connect


@pytest.mark.parametrize(("has_lanes", "kind"), [(False, zmq.REQ), (True, zmq.DEALER)])
def test_a_socket_does_not_reconnect_and_limits_the_size_of_replies(tmp_path, has_lanes, kind):
    target = Target(WorkerId("a-1", 1), f"ipc://{tmp_path}/none", has_lanes=has_lanes)
    with zmq.Context() as context:
        socket, monitor = connect(context, target, 10_000_000)
        with socket, closing(monitor):
            assert socket.type == kind
            assert (socket.reconnect_ivl, socket.immediate, socket.linger) == (3_600_000, 0, 0)
            assert socket.maxmsgsize == 1024**3
