"""Rows without a fault: what the packets show, and a cluster of many workers."""

import socket
import threading
import time
from contextlib import contextmanager, suppress

from zmq.utils import z85

from balancer.protocol.net.keys.curve import public_key
from balancer.protocol.net.keys.key_file import read_secrets
from tests.faults.hosts.load import TEXT
from tests.faults.hosts.site import Worker, start_workers
from tests.faults.hosts.verdict import Effect
from tests.support.waiting import PATIENCE_S, wait_until

CAPTURED_REQUESTS = 200
PART_BYTES = 6
"""Shorter parts of the text would occur in encrypted data by chance."""
_ETH_P_ALL, _SO_RCVBUFFORCE = 3, 33


@contextmanager
def _captured(host):
    """Yield a list that gets the packets of all interfaces of the host."""
    with host.entered():
        tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETH_P_ALL))
    with suppress(PermissionError):
        tap.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 64 << 20)
    tap.settimeout(0.1)
    packets, is_over = [], threading.Event()

    def read():
        while True:
            try:
                packets.append(tap.recv(1 << 17))
            except TimeoutError:
                if is_over.is_set():
                    return

    (reader := threading.Thread(target=read, daemon=True)).start()
    with tap:
        try:
            yield packets
        finally:
            is_over.set()
            reader.join(PATIENCE_S)


def _capture_session(site, host, workers, bind=None, client_host=None):
    """Return all packets of the balancer's host, and how many have a part of a payload."""
    with _captured(host) as packets:
        site.add_cluster(host, workers, bind)
        site.start_load(client_host)
        try:
            wait_until(lambda: len(site.results()) >= CAPTURED_REQUESTS, what="answers")
        finally:
            requests = len(site.stop_load())
    # The text passes the host four times: from and to the client, and to and from the worker.
    assert sum(map(len, packets)) > 4 * requests * len(TEXT), "the capture has missed the requests"
    parts = [TEXT[at : at + PART_BYTES].encode() for at in range(len(TEXT) - PART_BYTES + 1)]
    return packets, sum(any(part in packet for part in parts) for packet in packets)


def capture(site):
    """Check that no packet has a part of a payload, or either half of the key."""
    packets, readable = _capture_session(site, site.network.add_host(), site.add_workers())
    note = f"{readable} of {len(packets):,} packets show a part of a payload"
    assert not readable, note
    [secret], data = read_secrets(site.key), b"".join(packets)
    for half in (secret, public_key(secret)):
        assert not any(form in data for form in (half, z85.decode(half))), "the key was sent"
    return Effect(note=note)


def capture_without_key(site):
    """Check that the same search finds the payloads of a cluster without a key, on loopback."""
    site.key, host = "", site.network.add_host()
    worker = Worker(site, host, 6001)
    worker.endpoint = worker.bind = "tcp://127.0.0.1:6001"
    workers = start_workers([worker])
    packets, readable = _capture_session(site, host, workers, "tcp://127.0.0.1:5555", host)
    note = f"{readable:,} of {len(packets):,} packets show a part of a payload"
    assert readable >= CAPTURED_REQUESTS, note
    return Effect(note=note)


def many_workers(site, hosts=16, workers_each=16):
    """Check that each worker answers, three times in turn."""
    workers = [worker for _ in range(hosts) for worker in site.add_workers(workers_each)]
    cluster = site.add_cluster(site.network.add_host(), workers)
    ready_s = time.monotonic() - cluster.started_at
    site.start_load()
    for _ in range(3):
        site.wait_for_answers(workers)
    return Effect(note=f"{len(workers)} workers in rotation {ready_s:.1f} s after the start")
