"""Two clusters with one key and one list at the client: either may fail."""

import os
import select
import signal
import socket
import threading
from contextlib import ExitStack, contextmanager, suppress

import pytest

from balancer.client import Client
from balancer.keys.curve import new_secret
from tests.keys.files import write_keys
from tests.support.cluster import Cluster
from tests.support.processes import process_tree
from tests.support.waiting import wait_until


@contextmanager
def relay(address):
    """Yield an address that leads to this one, and a function after which no more bytes pass."""
    is_cut, peers = threading.Event(), {}

    def run():
        while not is_cut.is_set():
            for one in select.select([listener, *peers], [], [], 0.02)[0]:
                if one is listener:
                    target = "127.0.0.1", int(address.rpartition(":")[2])
                    client = stack.enter_context(listener.accept()[0])
                    server = stack.enter_context(socket.create_connection(target))
                    peers.update({client: server, server: client})
                else:
                    with suppress(OSError):
                        peers[one].sendall(one.recv(65536))

    def cut():
        is_cut.set()
        thread.join()

    with socket.create_server(("127.0.0.1", 0)) as listener, ExitStack() as stack:
        (thread := threading.Thread(target=run)).start()
        try:
            yield f"tcp://127.0.0.1:{listener.getsockname()[1]}", cut
        finally:
            cut()


def send_signal(pids, number):
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


@pytest.mark.parametrize("fault", ["dies", "freezes", "is cut off"])
def test_the_other_cluster_answers_all_but_a_once_call_that_has_begun(tmp_path, fault):
    key = write_keys(tmp_path / "cluster.key", new_secret())
    arguments = "tests.client.keyed_jobs:work", "-w", "2", "--key", key
    with Cluster(*arguments) as first, Cluster(*arguments) as second, ExitStack() as stack:
        pids = process_tree(first.launcher.pid)
        stack.callback(send_signal, pids, signal.SIGCONT)
        address, cut = first.address, None
        if fault == "is cut off":
            address, cut = stack.enter_context(relay(address))
        client = stack.enter_context(Client([address, second.address], key=key))
        once, other = (
            client.submit(str(tmp_path), once=True, id="a"),
            client.submit(str(tmp_path)),
        )
        wait_until(lambda: len([*tmp_path.glob("begun-*")]) == 2, 20)
        queued = [client.submit(number) for number in range(100)]
        if cut:
            cut()
        else:
            send_signal(pids, signal.SIGSTOP)
        if fault == "dies":
            send_signal(pids, signal.SIGKILL)
        (tmp_path / "go").touch()

        assert [call.result() for call in (other, *queued)] == [str(tmp_path), *range(100)]
        assert (once.exception().reason, once.exception().may_have_run) == ("connection_lost", True)
        assert len([*tmp_path.glob("begun-*")]) == 3
        assert client.call(7, once=True) == 7
