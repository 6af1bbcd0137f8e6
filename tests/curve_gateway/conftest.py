"""Clusters with a key, and clients that use only pyzmq."""

from contextlib import contextmanager

import pytest
import zmq

from balancer.net.keys.curve import new_secret
from tests.keys.files import write_keys
from tests.support.cluster import Cluster
from tests.support.waiting import PATIENCE_S

LONG_LIMITS = ("--deadline", "300s", "--try-timeout", "250s")
"""Options of a cluster whose handlers wait for the test."""


@contextmanager
def keyed_cluster(folder, *options, workers=1):
    secret = new_secret()
    key = write_keys(folder / "cluster.key", secret)
    options = "-w", str(workers), "--key", key, *LONG_LIMITS, *options
    with Cluster("tests.curve_gateway.jobs:work", *options) as cluster:
        cluster.secret = secret
        yield cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with keyed_cluster(
        tmp_path_factory.mktemp("key"), "--client-limit", "100", workers=2
    ) as cluster:
        yield cluster


@pytest.fixture
def own_cluster(tmp_path):
    with keyed_cluster(tmp_path) as cluster:
        yield cluster


@pytest.fixture
def connect():
    context, clients = zmq.Context(), []

    def connect(cluster, secret=..., kind=zmq.DEALER, **options):
        clients.append(client := context.socket(kind))
        client.rcvtimeo, client.linger = int(PATIENCE_S * 1000), 0
        if secret := cluster.secret if secret is ... else secret:
            client.curve_serverkey = client.curve_publickey = zmq.curve_public(secret)
            client.curve_secretkey = secret
        for name, value in options.items():
            setattr(client, name, value)
        client.connect(cluster.address)
        return client

    yield connect
    context.destroy(0)
