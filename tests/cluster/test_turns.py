"""A client with one request at a time, beside one that has filled the queue."""

import json
from pathlib import Path

import msgpack
import zmq

from tests.support.clients import plain_client
from tests.support.cluster import Cluster

HEAVY, LIGHT = 1000, 10


def test_the_requests_of_one_client_do_not_wait_for_all_of_another(tmp_path: Path) -> None:
    """They are counted by the order in which workers begin with them."""
    record = tmp_path / "runs"
    request = {"sleep_s": 0.005, "record": str(record)}
    with (
        Cluster("tests.cluster.jobs:work", "-w", "4") as cluster,
        plain_client(cluster.address, zmq.DEALER) as heavy,
        plain_client(cluster.address) as light,
    ):
        cluster.wait_for_workers(4)
        for _ in range(HEAVY):
            heavy.socket.send_multipart([b"", msgpack.packb({**request, "name": "heavy"})])
        _, reply = heavy.socket.recv_multipart()
        assert msgpack.unpackb(reply)["status"] == 200
        for _ in range(LIGHT):
            assert light.ask({**request, "name": "light"})["status"] == 200
        names = [json.loads(line)["name"] for line in record.read_text().splitlines()]
    assert names.count("light") == LIGHT
    assert names.count("heavy") < HEAVY / 2, "it had to wait for most of the other's requests"
