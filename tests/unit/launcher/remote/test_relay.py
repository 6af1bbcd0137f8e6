"""The relay passes on every byte of a worker that ends."""

import socket
import threading

from balancer.launcher.remote.relay import Relay
from balancer.launcher.remote.shared_worker import Peer
from tests.support.waiting import PATIENCE_S


def test_a_slow_peer_gets_all_bytes_of_a_worker_that_closes_with_unread_input():
    answer = bytes(range(256)) * 16_000
    with socket.create_server(("127.0.0.1", 0)) as server:
        peer, to_peer = socket.create_connection(server.getsockname()), server.accept()[0]
    to_peer.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 128 * 1024)
    worker, to_worker = socket.socketpair()
    with peer, to_peer, worker, to_worker, peer.makefile("rb") as received:
        peer.settimeout(PATIENCE_S)
        worker.settimeout(PATIENCE_S)
        relay = Relay(to_peer, to_worker, Peer("127.0.0.1", 0.0, 0.0))
        relay.begin_end()
        thread = threading.Thread(target=relay.run, args=(lambda: b"end",), daemon=True)
        thread.start()
        peer.sendall(b"pulse")
        worker.recv(1)
        worker.sendall(answer)
        worker.close()
        data = received.read()
        peer.shutdown(socket.SHUT_WR)
        thread.join(PATIENCE_S)
    assert len(data) == len(answer) + len(b"end")
    assert data == answer + b"end"
