"""No timeout of the balancer ends a connection in these tests, unless a test sets it."""

import pytest

from balancer.server.clients import all_connections, client_connection
from balancer.server.links import worker_heartbeat, worker_socket
from tests.support.waiting import NEVER_S


@pytest.fixture(autouse=True)
def no_timeouts(monkeypatch):
    monkeypatch.setattr(all_connections, "GREETING_TIMEOUT_S", NEVER_S)
    monkeypatch.setattr(client_connection, "READS_WITHIN_S", NEVER_S)
    monkeypatch.setattr(worker_socket, "HANDSHAKE_IVL_MS", int(NEVER_S * 1000))
    monkeypatch.setattr(worker_heartbeat, "HEARTBEAT_TIMEOUT_MS", int(NEVER_S * 1000))
