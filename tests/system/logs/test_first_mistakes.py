"""The log names two mistakes that their authors would not notice otherwise."""

import msgpack
import pytest
import zmq

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK
from tests.support.fixtures.secured_cluster import write_files
from tests.support.waiting import PATIENCE_S

MISTAKES = {
    "send_string": "swordfish",
    "send_json": {"password": "swordfish"},
    "send_pyobj": ["swordfish"],
    "send": b"",
}


@pytest.mark.gate_takes_every(4)
@pytest.mark.parametrize("first", MISTAKES)
def test_requests_that_are_not_msgpack_get_one_line_without_their_content(first):
    with (
        LaunchedCluster(WORK, "-w", "1", *LONG_TIMEOUTS) as cluster,
        zmq.Context() as context,
        context.socket(zmq.REQ) as socket,
    ):
        socket.linger, socket.rcvtimeo = 0, int(1000 * PATIENCE_S)
        socket.connect(cluster.address)
        for method in (first, *MISTAKES):
            getattr(socket, method)(MISTAKES[method])
            assert msgpack.unpackb(socket.recv())["status"] == 400
            cluster.wait_for_log("msgpack.packb")
    assert cluster.log().count("not msgpack") == 1
    assert "swordfish" not in cluster.log()


def test_a_token_beside_an_open_tcp_address_gets_a_warning_whose_advice_works(tmp_path):
    options = WORK, "-w", "1", "--http", f"unix:{tmp_path}/http"
    options += "--token", write_files(tmp_path)["token"]
    with LaunchedCluster(*options) as cluster:
        assert f"can call {cluster.address} without the token: add --key" in cluster.log()
    with LaunchedCluster(*options, bind=f"ipc://{tmp_path}/clients") as cluster:
        assert "without the token" not in cluster.log()
