"""Programs with several clients, which share one ZeroMQ context.

Usage: python -m tests.system.clients.many_clients PROGRAM ADDRESS
"""

import os
import random
import resource
import signal
import sys
import threading
from contextlib import ExitStack, suppress

import psutil

from balancer import Client
from balancer.client.connection.dealer import Sockets
from tests.support.client.alarms import CtrlC
from tests.support.processes import descriptors
from tests.support.waiting import NEVER_S, wait_until

LARGE_BYTES = 20_000_000


def limit_descriptors(count):
    resource.setrlimit(resource.RLIMIT_NOFILE, (count, count))


def run_threads(count, work):
    threads = [threading.Thread(target=work) for _ in range(count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def native_threads():
    return psutil.Process().num_threads() - threading.active_count()


def first_clients_at_once(address):
    start, clients, before = threading.Barrier(20), [], descriptors()

    def open_client():
        start.wait()
        clients.append(Client(address, timeout=NEVER_S))

    run_threads(start.parties, open_client)
    assert [client.call(1) for client in clients] == [1] * start.parties
    wait_until(lambda: native_threads() == 2)
    for client in clients:
        assert client.call(2) == 2
        client.close()
    wait_until(lambda: (native_threads(), descriptors()) == (0, before))


def too_many_threads(address):
    Client(address).close()  # imports need descriptors, too
    limit_descriptors(64)
    start = threading.Barrier(64)

    def open_clients():
        for _ in range(30):
            start.wait()
            with suppress(OSError), Client(address):
                pass

    run_threads(start.parties, open_clients)
    with Client(address, timeout=NEVER_S) as client:
        assert client.call(1) == 1


def hundreds_of_clients(address):
    limit_descriptors(4096)
    with ExitStack() as stack:
        clients = [stack.enter_context(Client(address, timeout=NEVER_S)) for _ in range(400)]
        assert clients[-1].call(1) == 1


def interrupted_beside_another(address):
    def interrupt(*_):
        if is_armed:
            raise CtrlC

    is_armed = False
    signal.signal(signal.SIGALRM, interrupt)
    sys.stderr = None  # Python and pyzmq print each exception that hits a finalizer
    with Client(address, timeout=NEVER_S) as other:
        for number in range(300):
            try:
                is_armed = True
                signal.setitimer(signal.ITIMER_REAL, random.uniform(1e-5, 2e-3))
                Client(address).close()
                is_armed = False
            except CtrlC:
                is_armed = False
            assert other.call(number) == number


def exit_after_close(address):
    """The last message has to wait behind a large one."""
    with Client("ipc:///dev/null"):
        sockets = Sockets()
        dealer = sockets.open(address, None, is_watched=False)
        wait_until(lambda: not [*dealer.messages()] and dealer.is_ready)
        assert dealer.send([bytes(LARGE_BYTES)])
        assert dealer.send([b"last"])
        sockets.end()
        os._exit(0)


if __name__ == "__main__":
    globals()[sys.argv[1]](sys.argv[2])
