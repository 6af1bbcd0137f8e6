"""Clients with the right key, a wrong one and none, against real clusters."""

import asyncio
import json
import shutil
from contextlib import closing
from time import monotonic

import pytest

import balancer
from balancer.client import AsyncClient, Client
from balancer.client.connection.addresses import Target
from balancer.client.connection.several_addresses import connect
from balancer.errors import KeyRefused
from balancer.protocol.net.keys.curve import new_secret
from tests.support.client.command_line import run
from tests.support.client.connection import advance_until, reply_at_the_deadline, submit
from tests.support.cluster import LaunchedCluster, command_here
from tests.support.fixtures.keyed_cluster import keyed_cluster
from tests.support.machines.key_files import write_keys
from tests.support.ports import free_address
from tests.support.processes import PROJECT
from tests.support.waiting import wait_until

WORK = "tests.support.handlers.curve_gateway_jobs:work"


@pytest.fixture(scope="module")
def keyed(tmp_path_factory):
    folder = tmp_path_factory.mktemp("key")
    with keyed_cluster(folder) as cluster:
        cluster.key = str(folder / "cluster.key")
        yield cluster


@pytest.fixture(scope="module")
def plain():
    with LaunchedCluster(WORK, "-w", "1") as cluster:
        yield cluster


@pytest.fixture
def wrong(tmp_path):
    return write_keys(tmp_path / "wrong.key", new_secret(), new_secret())


def test_both_clients_are_served_with_the_key(keyed):
    async def ask():
        async with AsyncClient(keyed.address, key=keyed.key) as client:
            return await client.call("b")

    with Client(keyed.address, key=keyed.key) as client:
        assert (client.call("a", once=True), asyncio.run(ask())) == ("a", "b")


@pytest.mark.parametrize("reason", ["wrong_key", "missing_key", "unexpected_key"])
def test_a_refusal_is_named_without_waiting_for_the_timeout(keyed, plain, wrong, reason):
    address = (plain if reason == "unexpected_key" else keyed).address
    with Client(address, key=None if reason == "missing_key" else wrong) as client:
        for once in (False, True):
            with pytest.raises(KeyRefused, match=address) as caught:
                client.call("a", once=once)
            assert (caught.value.reason, caught.value.may_have_run) == (reason, False)


@pytest.mark.parametrize("order", [1, -1])
def test_a_corrected_file_is_used_with_each_of_its_secrets(keyed, wrong, tmp_path, order):
    with Client(keyed.address, key=wrong) as client:
        assert client.send("a").status == 401
        write_keys(tmp_path / "wrong.key", *[keyed.secret, new_secret()][::order])
        assert client.call("a") == "a"


def test_the_other_addresses_are_tried_after_a_refusal(keyed, plain, wrong, caplog):
    with Client([plain.address, keyed.address], key=keyed.key) as client:
        assert client.call("a") == "a"
        # The client warns when a second handshake is refused, which may be after the first answer.
        wait_until(lambda: client.call("a") and caplog.text, what="a warning")
    assert caplog.text.count(f"{plain.address} has no key") == 1
    with Client([plain.address, keyed.address], key=wrong) as client:
        assert client.send("a").error.count("The cluster at") == 2


def test_a_call_waits_for_an_address_that_has_not_refused(keyed, caplog):
    addresses = [keyed.address, free_address()]
    with closing(connect(Target(addresses), monotonic())) as connection:
        call = submit(connection)
        advance_until(connection, lambda: "needs a key" in caplog.text)
        reply = reply_at_the_deadline(connection, call)
    assert reply.reason == "unreachable"
    assert "needs a key" in reply.error


def test_a_key_file_that_cannot_be_used_is_named_at_once(tmp_path):
    with pytest.raises(ValueError, match="cannot read the key file"):
        Client(free_address(), key=tmp_path / "absent.key")


@pytest.mark.parametrize("is_tcp", [True, False])
def test_an_embedded_cluster_takes_a_key(wrong, tmp_path, is_tcp):
    bind = {"bind": free_address()} if is_tcp else {}
    with balancer.Cluster(WORK, workers=1, key=tmp_path / "wrong.key", **bind) as cluster:
        assert cluster.call("a") == "a"
        with Client(cluster.address) as other:
            assert other.send("a").status == (401 if is_tcp else 200)


def run_client(cluster, *arguments, **variables):
    arguments = "--connect", cluster.address, "-v", *arguments, "--json", "1"
    status, output, errors = run(*arguments, **variables)
    return errors if status else json.loads(output)


def test_the_command_tells_a_key_file_from_a_session_key(keyed, tmp_path):
    secret = shutil.copy(keyed.key, tmp_path / "secret")
    assert not run_client(keyed, "--key", secret).get("sticky")
    assert run_client(keyed, "--key", keyed.key, "--key", "ann")["sticky"]
    assert run_client(keyed, "--key", PROJECT / "pyproject.toml", CLUSTER_KEY=keyed.key)["sticky"]
    assert run_client(keyed, "--key-file", secret, "--session-key", "a.key")["sticky"]
    assert "needs a key" in run_client(keyed, CLUSTER_KEY="off")
    assert "cannot read the key file" in run_client(keyed, "--key", "absent.key")
    secret.chmod(0o644)
    assert "chmod 600" in run_client(keyed, "--key", secret)


def test_bench_takes_the_key_and_names_a_refusal(keyed, wrong):
    bench = ("bench", "--connect", keyed.address, "--duration", "100ms", "--key")
    # On a busy machine, so short a run may end before its handshake.
    wait_until(lambda: command_here(*bench, keyed.key).returncode == 0)
    wait_until(lambda: "wrong or old" in command_here(*bench, wrong).stderr)
    assert command_here(*bench, "absent.key").returncode == 2
