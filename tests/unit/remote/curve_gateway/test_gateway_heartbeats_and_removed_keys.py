"""A gateway in this process, with small limits, in front of a real cluster."""

from contextlib import closing
from selectors import EVENT_READ
from tempfile import TemporaryDirectory
from types import SimpleNamespace

import pytest
import zmq

from balancer.net.keys.curve import Authenticator, new_secret
from balancer.net.keys.key_file import KeyFile
from balancer.net.listener import Listener
from balancer.process.event_loop import Loop
from balancer.remote.curve_gateway.gateway import Gateway
from balancer.remote.curve_gateway.tunnel import GatewayContext
from tests.support.cluster import LaunchedCluster
from tests.support.fixtures.keyed_cluster import LONG_LIMITS
from tests.support.handlers.curve_gateway_jobs import send
from tests.support.machines.key_files import write_keys
from tests.support.ports import free_address
from tests.support.proxy import Proxy
from tests.support.waiting import NEVER_S, wait_until

MESSAGE_BYTES_MAX = 4000


@pytest.fixture(scope="module")
def balancer_path():
    with (
        TemporaryDirectory(dir="/tmp") as folder,
        LaunchedCluster(
            "tests.support.handlers.curve_gateway_jobs:work",
            "-w",
            "1",
            *LONG_LIMITS,
            bind=f"ipc://{folder}/balancer",
        ),
    ):
        yield f"{folder}/balancer"


@pytest.fixture
def gateway(balancer_path, tmp_path):
    def run_until(condition):
        wait_until(condition, step=loop.turn)

    secret, address, log, zmq_context = new_secret(), free_address(), [], zmq.Context()
    keys = KeyFile(write_keys(tmp_path / "key", secret))
    with closing(Loop()) as loop, closing(Listener(address)) as listener:
        authenticator = Authenticator(zmq_context, keys.secrets)
        loop.selector.register(authenticator, EVENT_READ, authenticator.answer)
        context = GatewayContext(zmq_context, loop.selector, balancer_path, MESSAGE_BYTES_MAX)
        tunnels = Gateway(context, listener, keys, 10, loop.after, log.append).tunnels
        yield SimpleNamespace(
            address=address, secret=secret, log=log, tunnels=tunnels, run_until=run_until
        )
        for tunnel in list(tunnels):
            tunnel.close()
        for key in list(loop.selector.get_map().values()):
            key.fileobj.close()
    zmq_context.destroy(0)


@pytest.mark.slow
def test_heartbeats_do_not_count_toward_the_limit_of_a_message(gateway, connect):
    with Proxy(gateway.address) as proxy:
        connect(proxy, gateway.secret, heartbeat_ivl=10, heartbeat_timeout=int(NEVER_S * 1000))
        gateway.run_until(lambda: proxy.copied_bytes > 3 * MESSAGE_BYTES_MAX)
        assert (gateway.log, len(gateway.tunnels)) == ([], 1)


@pytest.mark.slow
def test_an_open_request_does_not_keep_a_removed_key_valid(gateway, connect, tmp_path, monkeypatch):
    monkeypatch.setattr("balancer.remote.curve_gateway.gateway.REMOVED_KEY_GRACE_S", 0.3)
    client = connect(gateway)
    send(client, {"after": str(tmp_path / "end")})
    gateway.run_until(lambda: any(not tunnel.is_idle for tunnel in gateway.tunnels))
    write_keys(tmp_path / "key", new_secret())
    gateway.run_until(lambda: not gateway.tunnels)
    assert "its key was removed" in gateway.log[0]
    assert not client.poll(0)
    (tmp_path / "end").touch()
