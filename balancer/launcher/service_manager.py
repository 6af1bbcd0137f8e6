"""Tell systemd when the cluster is ready, for services with ``Type=notify`` (sd_notify(3))."""

import contextlib
import os
import socket


def take_notify_address() -> str:
    """Return the service manager's address, or an empty text. Child processes do not get it."""
    return os.environ.pop("NOTIFY_SOCKET", "")


def notify_ready(address: str) -> None:
    """Report the end of the start. The cluster runs on if the report cannot be delivered."""
    if not address:
        return
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.settimeout(1.0)
        sender.sendto(b"READY=1", "\0" + address[1:] if address.startswith("@") else address)
