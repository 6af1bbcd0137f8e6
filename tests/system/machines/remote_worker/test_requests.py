"""Every kind of request works on a worker with a key."""

import datetime
import os
import shutil
import subprocess

import pytest

from tests.support.machines.remote_worker import linked
from tests.support.waiting import PATIENCE_S


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    with linked(tmp_path_factory.mktemp("remote")) as (worker, cluster):
        yield cluster.client
        assert "refused" not in worker.log()


def test_typed_and_large_values_come_back(client):
    for value in ({"on": datetime.date(2020, 1, 2), "ids": {1, 2}}, os.urandom(5_000_000)):
        assert client.call.echo(value) == value


def test_a_stream_arrives_in_chunks(client):
    assert list(client.stream(3, route="count")) == [0, 1, 2]


def test_a_handler_without_a_result_succeeds(client, tmp_path):
    assert client.call.append(str(tmp_path / "runs")) is None
    assert (tmp_path / "runs").read_text() == "x"


def test_an_async_handler_gets_batches(tmp_path):
    options = "--batch-max", "8", "--batch-wait", "5s"
    with linked(
        tmp_path, *options, handler="tests.support.handlers.remote_worker_jobs:BatchSizes"
    ) as (_, cluster):
        requests, sizes = zip(*cluster.client.map(range(16)), strict=True)
    assert list(requests) == list(range(16))
    assert max(sizes) > 1


def test_the_worker_may_have_another_clock(tmp_path):
    prefix = ["unshare", "--time", "--monotonic", "1000000"]
    if not shutil.which("unshare") or subprocess.run([*prefix, "true"], check=False).returncode:
        pytest.skip("needs a time namespace")
    with linked(tmp_path, prefix=prefix) as (_, cluster):
        assert 0 < cluster.client.call(0, route="remaining_s", timeout=PATIENCE_S) <= PATIENCE_S
