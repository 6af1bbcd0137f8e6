"""A client that waits for a cluster does not take the cluster's port as its own."""

import asyncio
import subprocess
import sys
from contextlib import ExitStack

import pytest

from balancer.client import AsyncClient, Client
from balancer.protocol.net.keys.curve import new_secret
from balancer.protocol.net.listener import listen_tcp
from balancer.protocol.net.source_port import with_source
from tests.support.cluster import LaunchedCluster
from tests.support.fakes.fake_balancer import balancing
from tests.support.machines.key_files import write_keys
from tests.support.machines.source_ports import (
    PORT,
    few_source_ports,
    set_source_ports,
    sockets_at,
    wait_for_tries,
)
from tests.support.processes import PROJECT, running
from tests.support.waiting import NEVER_S, PATIENCE_S

ADDRESS = f"tcp://127.0.0.1:{PORT}"


@pytest.fixture(autouse=True)
def namespace():
    with few_source_ports():
        yield


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "[::1]"])
def test_the_port_stays_free_while_a_call_waits(host):
    with ExitStack() as stack:
        client = Client(f"tcp://{host}:{PORT}", timeout=NEVER_S)
        stack.callback(client.close)
        client.submit(1)
        wait_for_tries()
        assert sockets_at(PORT) == []


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("host", ["127.0.0.1", "[::1]"])
@pytest.mark.parametrize("kind", ["one address", "two addresses", "key"])
def test_a_cluster_starts_there_and_answers_the_call(kind, host, tmp_path):
    address = f"tcp://{host}:{PORT}"
    key = write_keys(tmp_path / "cluster.key", new_secret()) if kind == "key" else None
    options = ["-w", "1", *(["--key", key] if key else [])]
    with ExitStack() as stack:
        client = Client([address] * (1 + (kind == "two addresses")), timeout=NEVER_S, key=key)
        stack.callback(client.close)
        call = client.submit(1)
        wait_for_tries()
        set_source_ports(PORT, PORT + 1000)
        with LaunchedCluster("tests.support.handlers.keyed_jobs:work", *options, bind=address):
            assert call.result(PATIENCE_S) == 1


def test_an_async_client_that_makes_no_call_leaves_the_port_free():
    async def wait(tries):
        async with AsyncClient(ADDRESS):
            wait_for_tries(tries)

    for tries in range(1, 9):
        asyncio.run(wait(tries))
    assert sockets_at(PORT) == []


def test_the_command_line_client_leaves_the_port_free():
    command = [sys.executable, "-m", "balancer.client", "--connect", ADDRESS, "--timeout", "10m"]
    with running([*command, "hello"], cwd=PROJECT, stdout=subprocess.PIPE, text=True) as process:
        wait_for_tries()
        with balancing(port=PORT):
            assert process.communicate(timeout=PATIENCE_S)[0] == "hello\n"


def test_a_client_waits_while_that_port_is_the_only_one():
    set_source_ports(PORT, PORT)
    with Client(ADDRESS) as client:
        assert client.send(1, timeout=0.3).reason == "unreachable"
        assert sockets_at(PORT) == []
        set_source_ports(PORT, PORT + 3)
        with balancing(port=PORT):
            assert client.call(1, timeout=PATIENCE_S) == 1


def test_linux_chooses_the_source_port_where_that_is_safe():
    assert with_source(ADDRESS) != ADDRESS
    for address in (f"tcp://127.0.0.1:{PORT - 1}", f"tcp://127.0.0.1:0;127.0.0.1:{PORT}"):
        assert with_source(address) == address
    with listen_tcp("127.0.0.1", PORT):
        assert with_source(ADDRESS) == ADDRESS
