"""What a change of the key file means for new clients and for connected ones."""

import os
import signal

from balancer.protocol.net.keys.curve import new_secret
from tests.support.clusters.cluster_processes import children_of
from tests.support.handlers.curve_gateway_jobs import is_served, receive, send
from tests.support.machines.key_files import write_keys
from tests.support.proxy import Proxy
from tests.support.waiting import wait_until


def test_a_removed_key_admits_nobody_but_its_answers_arrive(own_cluster, connect, tmp_path):
    with Proxy(own_cluster.address, bytes_per_s=8_000_000) as proxy:
        client = connect(proxy, own_cluster.secret)
        send(client, {"size": 15_000_000})
        wait_until(lambda: proxy.copied_bytes > 100_000)
        write_keys(tmp_path / "cluster.key", new_secret())
        assert len(receive(client)["body"]) == 15_000_000
    connect(own_cluster)
    own_cluster.wait_for_log("was refused: it has a wrong or an old key")


def test_a_key_that_the_balancer_has_not_read_yet_is_not_refused(own_cluster, connect, tmp_path):
    [balancer], new = children_of(own_cluster.launcher.pid, "balancer.router"), new_secret()
    with Proxy(own_cluster.address) as proxy:
        os.kill(balancer, signal.SIGSTOP)
        try:
            write_keys(tmp_path / "cluster.key", new)
            client = connect(proxy, new)
            wait_until(lambda: proxy.accepted >= 2)  # libzmq would not try again after a refusal
        finally:
            os.kill(balancer, signal.SIGCONT)
        assert is_served(client)
    assert "refused" not in own_cluster.log()


def test_the_log_says_that_a_refused_file_removes_no_key(own_cluster, connect, tmp_path):
    (tmp_path / "cluster.key").chmod(0o644)
    assert "chmod 600" in own_cluster.wait_for_log("the previous keys stay valid")
    assert is_served(connect(own_cluster))


def test_a_new_balancer_waits_until_the_key_file_can_be_used(own_cluster, connect, tmp_path):
    (tmp_path / "cluster.key").chmod(0o644)
    [balancer] = children_of(own_cluster.launcher.pid, "balancer.router")
    os.kill(balancer, signal.SIGKILL)
    assert "chmod 600" in own_cluster.wait_for_log("clients with a key cannot connect")
    client = connect(own_cluster)
    (tmp_path / "cluster.key").chmod(0o600)
    assert is_served(client)
