"""Choose the source port of a TCP connection, so that a socket cannot connect to itself.

Linux picks the source port of a connection from a range of ephemeral ports. If the destination is a
port in this range on the same machine, and nothing listens there yet, the socket may get that very
port and connect to itself. The real server then cannot bind its port, not even for a minute after
the socket was closed. We cannot detect and undo this afterwards, because libzmq connects and closes
in a thread of its own.
"""

import errno
import re
import socket

_RANGE_FILE = "/proc/sys/net/ipv4/ip_local_port_range"


def bind_source(connection: socket.SocketType, destination_port: int) -> None:
    """Bind an unconnected TCP socket to a source port other than ``destination_port``, if the
    kernel could otherwise pick that very port. Raise OSError if no other port is free."""
    if not _is_in_source_range(destination_port):
        return
    # Occupy the destination port for a moment, so that the kernel must pick another.
    with socket.socket(connection.family) as placeholder:
        try:
            _bind(placeholder, destination_port)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return  # a server has the port, so Linux will not pick it as a source port
        _bind(connection, 0)


def with_source(address: str) -> str:
    """Return the ZeroMQ address with an explicit source port added, if the connection could
    otherwise connect to itself. Raise OSError if no port is free."""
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
    except FileNotFoundError, PermissionError:  # not Linux, or a sandbox hides the file
        return False
    return first <= port <= last


def _bind(unbound: socket.SocketType, port: int) -> None:
    # With SO_REUSEADDR, our socket does not keep a server from binding the same port meanwhile.
    unbound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    unbound.bind(("", port))
