"""The balancer as its launcher has it: what one of them told in time, the next one knows."""

import signal
from collections.abc import Iterator
from unittest.mock import Mock

import pytest

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.launcher.services.balancer_process import BalancerProcess
from balancer.protocol.default_limits import Limits
from balancer.system.process.event_loop import Loop
from tests.support.clients import asker
from tests.support.fakes.worker_peers import Peer, peer
from tests.support.ports import free_address
from tests.support.waiting import wait_until


@pytest.fixture
def worker() -> Iterator[Peer]:
    with peer() as worker:
        yield worker


@pytest.fixture
def loop() -> Iterator[Loop]:
    loop = Loop()
    yield loop
    loop.close()


@pytest.fixture
def config(worker: Peer) -> Config:
    pool = PoolConfig(name="echo", handler=None, endpoints=(worker.address,))
    # The first request may come before the worker is connected.
    limits = Limits(deadline_s=300.0, try_timeout_s=200.0, revive_grace_s=200.0)
    return Config(bind=free_address(), pools=(pool,), limits=limits)


@pytest.fixture
def balancer(loop: Loop, config: Config) -> Iterator[BalancerProcess]:
    context = Mock(loop=loop, config=config)
    context.console.feed.is_watched = False
    balancer = BalancerProcess(context, lambda: config, lambda message: None, lambda: None)
    balancer.start()
    yield balancer
    balancer.kill()
    wait_until(lambda: loop.reap() or balancer.process is None)
    context.fail.assert_not_called()


@pytest.mark.slow
def test_a_restarted_balancer_keeps_the_run_id_and_refuses_a_once_id_that_was_unread(
    balancer: BalancerProcess, loop: Loop, worker: Peer, config: Config
) -> None:
    with asker(config.bind) as client:
        life = client.ask(None, hello=True).body["life"]
        client.send("x", once=True, id="pay")
        worker.receive()
    assert len(life) == 16
    balancer.process.signal(signal.SIGKILL)
    # The launcher's loop has not turned since: what it was told lies unread.
    wait_until(lambda: loop.reap() or balancer.process is None)
    worker.reply(b"")
    wait_until(lambda: balancer.process, step=loop.turn)
    with asker(config.bind) as client:
        assert client.ask(None, hello=True).body["life"] == life
        reply = client.ask("x", once=True, id="pay")
    assert (reply.status, reply.fields["may_have_run"]) == (409, True)
