"""A client whose connection ends, or stalls, gets no answer but its own."""

import time
from contextlib import ExitStack, contextmanager
from itertools import product
from typing import NamedTuple
from uuid import uuid4

import msgpack
import pytest
import zmq

from balancer.protocol.net.keys.curve import new_secret
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import paused, totals
from tests.support.machines.key_files import write_keys
from tests.support.proxy import Proxy
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.gateway import pid_of

HANDLER = "tests.system.protocol.gated_job:work"
SILENCE_S = 1.2
"""For an answer that must not come. On a slow machine a test then shows less, but does not fail."""
GREETING_BYTES = 64


class Kind(NamedTuple):
    socket_type: zmq.SocketType
    has_identity: bool

    def __str__(self):
        return self.socket_type.name + "-named" * self.has_identity


KINDS = [Kind(*pair) for pair in product((zmq.REQ, zmq.DEALER), (False, True))]
every_kind = pytest.mark.parametrize("kind", KINDS, ids=str)


class Balancer:
    def __init__(self, stack, folder, secret):
        key = ("--key", write_keys(folder / "key", secret)) if secret else ()
        cluster = LaunchedCluster(HANDLER, "-w", "2", *LONG_TIMEOUTS, *key)
        self._cluster = stack.enter_context(cluster)
        cluster.wait_for_workers(2)
        self.address, self.secret = cluster.address, secret
        self.pid = pid_of(cluster, "balancer.router.curve_gateway" if key else "balancer.router")

    def open_requests(self):
        return totals(self._cluster)["open"]


@pytest.fixture(scope="module", params=["plain", "key"])
def server(request, tmp_path_factory):
    with ExitStack() as stack:
        secret = new_secret() if request.param == "key" else None
        yield Balancer(stack, tmp_path_factory.mktemp("server"), secret)


class Script:
    """A client program. Each of its runs has a context and a socket of its own."""

    def __init__(self, server, kind, folder):
        self._server, self._kind, self._folder = server, kind, folder
        self._identity = uuid4().hex.encode()
        folder.mkdir(exist_ok=True)

    @contextmanager
    def run(self, address=None):
        with zmq.Context() as context, context.socket(self._kind.socket_type) as self.socket:
            self.socket.linger, self.socket.rcvtimeo = 0, int(PATIENCE_S * 1000)
            if self._kind.has_identity:
                self.socket.routing_id = self._identity
            if secret := self._server.secret:
                self.socket.curve_serverkey = self.socket.curve_publickey = zmq.curve_public(secret)
                self.socket.curve_secretkey = secret
            self.socket.connect(address or self._server.address)
            yield self

    def job(self, name, **more):
        return msgpack.packb({"folder": str(self._folder), "name": name, **more})

    def send(self, name):
        self.socket.send_multipart([b""] * (self.socket.type == zmq.DEALER) + [self.job(name)])

    def begin(self, name):
        self.send(name)
        wait_until((self._folder / f"begun-{name}").exists)

    def let_end(self, name):
        (self._folder / f"gate-{name}").touch()

    def finish(self, name):
        self.let_end(name)
        wait_until(lambda: self._server.open_requests() == 0)

    def assert_gets(self, answers):
        """Receive these answers. If there are none, see that none comes."""
        received = [msgpack.unpackb(self.socket.recv_multipart()[-1])["body"] for _ in answers]
        assert received == answers
        assert answers or not self.socket.poll(SILENCE_S * 1000)


@pytest.fixture
def script(server, kind, tmp_path):
    script = Script(server, kind, tmp_path)
    yield script
    script.let_end("old")
    script.finish("new")


@every_kind
@pytest.mark.parametrize("sleep_s", [0, SILENCE_S])
def test_a_script_is_started_again_after_its_job_has_ended(server, kind, script, sleep_s):
    with script.run():
        script.begin("old")
    script.finish("old")
    with script.run():
        time.sleep(sleep_s)
        script.begin("new")
        script.finish("new")
        script.assert_gets(["new"])


@every_kind
@pytest.mark.parametrize("sleep_s", [0, SILENCE_S])
def test_a_new_socket_asks_after_a_timeout_while_the_job_still_runs(server, kind, script, sleep_s):
    with script.run():
        script.begin("old")
    with script.run():
        time.sleep(sleep_s)
        script.begin("new")
        script.let_end("old")
        script.finish("new")
        script.assert_gets(["new"])


@every_kind
def test_the_requests_of_a_cut_connection_are_dropped(server, kind, script):
    with Proxy(server.address) as proxy, script.run(proxy.address):
        script.begin("old")
        with script.socket.get_monitor_socket(zmq.EVENT_HANDSHAKE_SUCCEEDED) as monitor:
            proxy.reset()
            assert monitor.poll(PATIENCE_S * 1000)
            script.socket.disable_monitor()
        wait_until(lambda: server.open_requests() == 0)
        script.let_end("old")
        script.assert_gets([])


@contextmanager
def stalled_in_their_handshakes(server, folder):
    """Let a script of each kind send a request, while the network holds back what follows its
    greeting. After the block, each must get its answer over that same connection."""
    with ExitStack() as stack:
        proxies = [stack.enter_context(Proxy(server.address)) for _ in KINDS]
        scripts = [Script(server, kind, folder / str(kind)) for kind in KINDS]
        for script, proxy in zip(scripts, proxies, strict=True):
            proxy.hold_back_after(GREETING_BYTES)
            stack.enter_context(script.run(proxy.address))
            script.let_end("new")
            script.send("new")
        wait_until(lambda: all(proxy.is_holding_back for proxy in proxies))
        yield lambda: [proxy.thaw() for proxy in proxies]
        for script in scripts:
            script.assert_gets(["new"])
        assert [proxy.accepted for proxy in proxies] == [1] * len(KINDS)


@pytest.mark.real_limits
def test_the_network_stalls_in_the_handshake(server, tmp_path):
    with stalled_in_their_handshakes(server, tmp_path) as end_stall:
        time.sleep(6 if server.secret else 3)
        end_stall()


@pytest.mark.real_limits
def test_the_server_is_paused_in_the_handshake(server, tmp_path):
    with stalled_in_their_handshakes(server, tmp_path) as end_stall, paused(server.pid):
        end_stall()
        time.sleep(2.5)


@pytest.mark.parametrize("kind", KINDS[2:], ids=str)
@pytest.mark.parametrize("ballast_bytes", [0, 2_000_000])
def test_a_dealer_sends_one_frame_and_gets_one(server, kind, script, ballast_bytes):
    with script.run():
        script.let_end("new")
        script.socket.send(script.job("new", ballast=bytes(ballast_bytes)))
        [reply] = script.socket.recv_multipart()
    assert msgpack.unpackb(reply)["body"] == "new"
