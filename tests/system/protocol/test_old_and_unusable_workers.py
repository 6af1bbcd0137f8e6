"""Workers on old versions of ZeroMQ are used; status, log and events say why others are not."""

import json
from contextlib import ExitStack, closing, contextmanager

import zmq

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.fakes.old_workers import LONG_JOB_S, old_worker, sending, serving
from tests.support.fakes.worker_peers import peer
from tests.support.ports import free_address
from tests.support.waiting import wait_until


@contextmanager
def cluster_of(directory, addresses, more=""):
    config = directory / "cluster.toml"
    config.write_text(f'[[pool]]\nname = "other"\nendpoints = {addresses}\n{more}')
    with closing(LaunchedCluster("--config", str(config), *LONG_TIMEOUTS)) as cluster:
        cluster.start()  # it is not ready before it has a worker
        cluster.wait_for_log("worker other-1")
        yield cluster


def test_old_workers_finish_jobs_that_outlast_the_heartbeat_timeout(tmp_path):
    with ExitStack() as stack:
        enter = stack.enter_context
        addresses = [enter(serving(old_worker(version, LONG_JOB_S))) for version in (1, 2, 3)]
        cluster = enter(cluster_of(tmp_path, addresses))
        cluster.wait_for_workers(3)
        replies = enter(asker(cluster.address)).ask_at_once(3, "job")
    assert [(reply.body, reply.fields["attempts"]) for reply in replies] == [("job", 1)] * 3
    assert len({reply.worker for reply in replies}) == 3


def test_status_says_why_an_endpoint_is_unusable_as_its_listener_changes(tmp_path):
    address = free_address()
    with cluster_of(tmp_path, [address], "probe = true") as cluster:

        def wait_for_status(text):
            wait_until(lambda: text in command_here("status", "--name", cluster.name).stdout)

        wait_for_status("no process listens at its address")
        with zmq.Context() as context, context.socket(zmq.PUB) as socket:
            socket.bind(address)
            wait_for_status("its socket type is PUB: a worker needs a REP socket")
        cluster.wait_for_log(f"other-1 at {address} cannot be used: its socket type is PUB")
        with peer(address) as worker:
            wait_for_status("not answered the first health check")
            worker.receive()
            worker.reply(b"\xc0")
            cluster.wait_for_workers(1)
            assert cluster.worker("other-1")["why"] == ""


def test_a_lasting_reason_is_one_event(tmp_path):
    connections = []

    class WebServer(sending(b"HTTP/1.1 400 Bad Request\r\n\r\n")):
        def handle(self):
            connections.append(self.client_address)
            super().handle()

    with serving(WebServer) as address, cluster_of(tmp_path, [address]) as cluster:
        wait_until(lambda: len(connections) >= 4)
        cluster.wait_for_log("it speaks HTTP")
        output = command_here("events", "--name", cluster.name, "--no-follow", "--json").stdout
    (event,) = [json.loads(line) for line in output.splitlines() if "HTTP" in line]
    assert (event["event"], event["worker"]) == ("unusable", "other-1")
    assert event["why"] == "it speaks HTTP, not ZeroMQ: check the address"
