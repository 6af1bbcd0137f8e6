"""The balancer's side of lanes, against a worker that is written from the manual's protocol."""

from contextlib import closing, contextmanager

import msgpack
import zmq

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.waiting import PATIENCE_S, wait_until


class WorkerByHand:
    def __init__(self, socket):
        self._socket = socket

    def receive(self):
        """Return the lane and the header of the next message. Answer pulses meanwhile."""
        while True:
            self._peer, lane, _, header, _ = self._socket.recv_multipart()
            fields = msgpack.unpackb(header)
            if fields != {"op": "pulse"}:
                return int.from_bytes(lane, "big"), fields
            self._socket.send_multipart([self._peer, lane, b"", header, b""])

    def send(self, lane, *values):
        frames = map(msgpack.packb, values)
        self._socket.send_multipart([self._peer, lane.to_bytes(2, "big"), b"", *frames])


@contextmanager
def linked(folder):
    with zmq.Context() as context, context.socket(zmq.ROUTER) as socket:
        socket.routing_id = b"failover-cluster lanes"
        socket.rcvtimeo = int(PATIENCE_S * 1000)
        socket.linger = 0
        socket.bind(f"ipc://{folder}/w")
        config = folder / "cluster.toml"
        config.write_text(f'[[pool]]\nname = "hand"\nendpoints = ["ipc://{folder}/w"]\n')
        with closing(LaunchedCluster("--config", str(config), *LONG_TIMEOUTS)) as cluster:
            cluster.start()  # it is ready only after the ping
            worker = WorkerByHand(socket)
            assert worker.receive() == (0, {"op": "ping"})
            worker.send(0, {"lanes": 2})
            with Client(cluster.address) as client:
                yield cluster, worker, client


def test_replies_may_overtake_each_other(tmp_path):
    with linked(tmp_path) as (_, worker, client):
        calls = [client.submit(number) for number in (1, 2)]
        lanes = [worker.receive()[0] for _ in calls]
        worker.send(lanes[1], "second")
        assert calls[1].result(PATIENCE_S) == "second"
        worker.send(lanes[0], "first")
        assert calls[0].result(PATIENCE_S) == "first"


def test_what_a_cancelled_lane_still_sends_reaches_no_other_request(tmp_path):
    with linked(tmp_path) as (cluster, worker, client):
        cancelled, other = client.submit(1), client.submit(2)
        lane, other_lane = worker.receive()[0], worker.receive()[0]
        cancelled.cancel()
        assert worker.receive() == (lane, {"op": "cancel", "why": "unneeded"})
        waiting = client.submit(3)
        wait_until(lambda: cluster.look()["queue"]["length"] == 1, what="a queued request")
        worker.send(lane, {"stream": "piece"}, "a chunk that has crossed the order")
        worker.send(lane, "too late")
        assert worker.receive()[0] == lane
        worker.send(lane, "third")
        worker.send(other_lane, "second")
        assert [other.result(PATIENCE_S), waiting.result(PATIENCE_S)] == ["second", "third"]


def test_a_reply_in_a_free_lane_ends_the_link(tmp_path):
    with linked(tmp_path) as (cluster, worker, client):
        call = client.submit(1, once=True)
        worker.send(worker.receive()[0] + 1, "unasked")
        assert call.exception(PATIENCE_S).status == 503
        cluster.wait_for_log("it sent a reply without a request")
