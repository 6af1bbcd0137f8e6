"""A client that finds no cluster says so, once."""

import asyncio

import pytest

from balancer import AsyncClient, Client
from balancer.client.connection import missing_cluster
from tests.support.client.command_line import run
from tests.support.ports import free_address
from tests.support.waiting import NEVER_S, wait_until


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr(missing_cluster, "QUIET_S", 0.0)


def test_only_an_unbroken_wait_of_three_seconds_is_logged_and_only_once(caplog):
    missing = missing_cluster.MissingCluster(["ipc:///nobody"])
    missing.should_warn = True
    for now in (0, 1, 2, 10, 11, 12):
        missing.report(now, None)
    assert caplog.messages == []
    for now in range(13, 20):
        missing.report(now, None)
        assert len(caplog.messages) == 1


@pytest.mark.parametrize("count", [1, 2])
def test_the_warning_names_the_addresses(impatient, caplog, count):
    addresses = [free_address() for _ in range(count)]
    with Client(addresses, timeout=NEVER_S) as client:
        future = client.submit(1)
        wait_until(lambda: caplog.messages)
        future.cancel()
    assert caplog.messages[0].startswith(f"No balancer answers at {' or '.join(addresses)}.")


def test_an_async_client_warns_too(impatient, caplog):
    async def main():
        async with AsyncClient(free_address(), timeout=NEVER_S) as client:
            call = asyncio.create_task(client.call(1))
            await asyncio.to_thread(wait_until, lambda: caplog.messages)
            call.cancel()

    asyncio.run(main())
    assert "Start the cluster" in caplog.text


def test_the_command_line_keeps_to_its_own_message(impatient, caplog):
    assert run("--connect", free_address(), "--timeout", "10ms", "hello")[0] == 1
    assert caplog.messages == []
