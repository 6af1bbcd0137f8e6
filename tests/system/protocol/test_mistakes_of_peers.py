"""What the log and the client are told about the usual mistakes with a bare ZeroMQ socket."""

import msgpack
import pytest
import zmq

from balancer.protocol.net.keys.curve import new_secret
from balancer.protocol.wire.worker_reply import MAX_BODY
from tests.support.clients import asker, plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK, totals, wait_for_queue
from tests.support.machines.key_files import write_keys
from tests.support.waiting import PATIENCE_S, wait_until

ANSWER = msgpack.packb(42)


@pytest.fixture
def rep():
    with zmq.Context() as context, context.socket(zmq.REP) as socket:
        socket.linger, socket.rcvtimeo = 0, int(PATIENCE_S * 1000)
        yield socket


@pytest.mark.parametrize(
    ("reply_to", "cause"),
    [
        (lambda header: [b'{"answer": 42}'], "it looks like JSON"),
        (lambda header: [b"plain text"], "it is not exactly one msgpack value"),
        (lambda header: [header, ANSWER], "it begins with the header of the request"),
        (lambda header: [msgpack.packb({"status": 200}), ANSWER], "its header has no status that"),
        (lambda header: [ANSWER, ANSWER], "the first of its two frames is not a msgpack map"),
        (lambda header: [ANSWER] * 3, "it has more than two frames"),
        (lambda header: [msgpack.packb(bytes(2000))], "it is larger than max_body"),
        (lambda header: [bytes(3 * 1024**2)], f"it is larger than {MAX_BODY}, at 3 MiB"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_the_log_and_the_503_say_what_was_wrong_with_a_reply(rep, tmp_path, reply_to, cause):
    rep.bind(address := f"ipc://{tmp_path}/w")
    config = tmp_path / "c.toml"
    config.write_text(f'[[pool]]\nname = "own"\nendpoints = ["{address}"]\nheader = true')
    options = "--config", str(config), "--max-body", "1KiB", *LONG_TIMEOUTS
    with LaunchedCluster(*options) as cluster, asker(cluster.address) as client:
        number = client.send(1)
        rep.send_multipart(reply_to(rep.recv_multipart()[0]))
        refused = client.reply(number)
        assert refused.status == 503
        assert f"the reply of own-1 is invalid: {cause}" in refused.fields["error"]
        assert cause in cluster.wait_for_log("got an invalid reply from own-1")

        number = client.send(2)
        rep.recv_multipart()
        rep.send(ANSWER)
        assert client.reply(number).body == 42


def test_a_worker_with_a_key_that_connects_to_the_clients_address_is_told_to_bind(rep, tmp_path):
    key = "--key", write_keys(tmp_path / "key", secret := new_secret())
    rep.curve_serverkey = rep.curve_publickey = zmq.curve_public(secret)
    rep.curve_secretkey = secret
    with LaunchedCluster(WORK, "-w", "1", *key) as cluster:
        rep.connect(cluster.address)
        line = cluster.wait_for_log("was refused")
    assert "must call bind" in line
    assert "endpoints" in line


def test_the_log_says_once_that_clients_have_left_with_waiting_requests(gate):
    def leave_with(requests, *, gone):
        with asker(cluster.address) as client:
            for _ in range(requests):
                client.send({"until": gate.path})
            wait_until(lambda: totals(cluster)["open"] == requests)
        wait_until(lambda: totals(cluster)["clients_gone"] == gone)
        wait_for_queue(cluster, 0)

    with LaunchedCluster(WORK, "-w", "1", *LONG_TIMEOUTS) as cluster:
        leave_with(1, gone=1)  # the worker has this one
        assert "has disconnected" not in cluster.log()
        leave_with(2, gone=3)
        leave_with(1, gone=4)
        gate.open()
    assert cluster.log().count("has disconnected, so its waiting requests were dropped") == 1


def test_an_unknown_key_of_a_header_gets_a_400_unless_it_is_nil():
    with (
        LaunchedCluster("workers.demo:echo", "-w", "1", *LONG_TIMEOUTS) as cluster,
        asker(cluster.address) as client,
    ):
        documented = "stream next close keep silent delivered cancel withdraw recall goodbye"
        unset = {"hello": False, "own": None, **dict.fromkeys(documented.split(), False)}
        assert client.ask(1, **unset).status == 200
        refused = client.ask(1, timeout=500)
        assert refused.status == 400
        assert "'timeout'" in refused.fields["error"]
        assert "timeout_ms" in refused.fields["error"]


def test_json_and_text_get_a_400_unless_they_are_one_ascii_character():
    with (
        LaunchedCluster("workers.demo:echo", "-w", "1", *LONG_TIMEOUTS) as cluster,
        plain_client(cluster.address) as client,
    ):
        client.socket.send_json(5)
        assert client.receive()["body"] == 53
        for value in (55, "5", {"a": 5}):
            client.socket.send_json(value)
            assert client.receive()["status"] == 400
