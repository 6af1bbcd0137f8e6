"""A removed key loses its access, but not the answers to its open requests."""

from balancer.net.keys.curve import new_secret
from tests.support.handlers.curve_gateway_jobs import is_served, receive, send
from tests.support.machines.key_files import write_keys
from tests.support.proxy import Proxy
from tests.support.waiting import wait_until


def test_an_answer_that_is_on_its_way_arrives(own_cluster, connect, tmp_path):
    with Proxy(own_cluster.address, bytes_per_s=8_000_000) as proxy:
        client = connect(proxy, own_cluster.secret)
        send(client, {"size": 15_000_000})
        wait_until(lambda: proxy.copied_bytes > 100_000)
        write_keys(tmp_path / "cluster.key", new_secret())
        assert len(receive(client)["body"]) == 15_000_000
        own_cluster.wait_for_log("its key was removed")


def test_the_log_says_that_a_refused_file_removes_no_key(own_cluster, connect, tmp_path):
    (tmp_path / "cluster.key").chmod(0o644)
    assert "chmod 600" in own_cluster.wait_for_log("the previous keys stay valid")
    assert is_served(connect(own_cluster))
