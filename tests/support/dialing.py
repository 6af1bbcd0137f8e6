"""Connect a plain socket to an address that is written as in ZeroMQ."""

import socket

from tests.support.waiting import PATIENCE_S


def dial(address: str) -> socket.socket:
    """A client's end."""
    scheme, _, place = address.partition("://")
    if scheme == "ipc":
        client = socket.socket(socket.AF_UNIX)
        client.settimeout(PATIENCE_S)
        client.connect("\0" + place[1:] if place.startswith("@") else place)
        return client
    host, _, port = place.rpartition(":")
    return socket.create_connection((host.strip("[]"), int(port)), timeout=PATIENCE_S)
