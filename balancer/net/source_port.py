"""Choose the source port of a TCP connection, so that a socket cannot connect to itself.

Linux takes a source port from a range. If the destination is a free port of this range on the same
machine, the socket may get that very port and connect to itself. No server can then listen there,
also for a minute after the socket was closed. Noticing this afterwards would be too late: libzmq
connects and closes in a thread of its own.
"""

import errno
import re
import socket

_RANGE_FILE = "/proc/sys/net/ipv4/ip_local_port_range"


def bind_source(connection: socket.socket, destination_port: int) -> None:
    """Bind a TCP socket to another port, if it could otherwise get that of its destination. Raise
    OSError if no other port is free."""
    if not _is_in_source_range(destination_port):
        return
    with socket.socket(connection.family) as placeholder:
        try:
            _bind(placeholder, destination_port)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return  # Linux gives no connection the port of a server
        _bind(connection, 0)


def with_source(address: str) -> str:
    """Return a ZeroMQ address with a source port, if ``bind_source`` would choose one. Raise
    OSError if no port is free."""
    found = re.fullmatch(r"tcp://([^;]+:([0-9]{1,5}))", address)
    if found is None or not _is_in_source_range(int(found[2])):
        return address
    family, any_host = (socket.AF_INET6, "[::]") if "[" in address else (socket.AF_INET, "0.0.0.0")
    with socket.socket(family) as probe:
        bind_source(probe, int(found[2]))
        port = probe.getsockname()[1]
    return f"tcp://{any_host}:{port};{found[1]}" if port else address


def _is_in_source_range(port: int) -> bool:
    try:
        with open(_RANGE_FILE, "rb", buffering=0) as file:
            first, last = map(int, file.read().split())
    except (FileNotFoundError, PermissionError):  # another system, or a sandbox
        return False
    return first <= port <= last


def _bind(unbound: socket.socket, port: int) -> None:
    # With this option, a server can start to listen at the port meanwhile.
    unbound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    unbound.bind(("", port))
