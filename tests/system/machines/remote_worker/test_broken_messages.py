"""A broken message of one peer does not cost another peer its reply."""

import os

import msgpack
import zmq

from balancer.protocol.net.keys.curve import protect_client
from tests.support.machines.remote_worker import SECRET, linked
from tests.support.waiting import PATIENCE_S, wait_until


def test_a_peer_leaves_behind_a_message_without_the_empty_frame(tmp_path):
    with linked(tmp_path) as (worker, cluster):
        pid = cluster.client.call(None, route="pid")
        descriptors = len(os.listdir(f"/proc/{pid}/fd"))
        with zmq.Context() as context, context.socket(zmq.DEALER) as peer:
            peer.linger = int(PATIENCE_S * 1000)
            protect_client(peer, SECRET)
            peer.connect(worker.address)
            task = {"route": "wait_for"}, str(tmp_path / "go")
            peer.send_multipart([b"", *map(msgpack.packb, task)])
            peer.send_multipart([b"no", b"empty frame"])
            wait_until((tmp_path / "go.begun").exists)
        wait_until(lambda: len(os.listdir(f"/proc/{pid}/fd")) <= descriptors)
        (tmp_path / "go").touch()
        for _ in range(2):  # the worker may read the first before the broken message
            assert cluster.client.call(None, route="pid") == pid
