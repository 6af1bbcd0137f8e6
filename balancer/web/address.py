"""Parse and bind the address of a web server, pass the listening socket from the launcher to the
server's process, and list the host names that the server accepts.

The launcher binds the address, and starts the server's process.
"""

import contextlib
import errno
import os
import re
import socket
from collections.abc import Sequence
from typing import NamedTuple
lazy import ipaddress

from balancer.config.addresses import unix_path_of
from balancer.protocol.net.listener import CannotBind as CannotBind
from balancer.protocol.net.listener import SocketFile, listen_tcp, listen_unix


class Address(NamedTuple):
    """The host and the port that a web server listens on."""

    host: str
    port: int

    @property
    def origin(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}"


class WebListener:
    """The listening socket of a web server, at HOST:PORT or unix:PATH."""

    def __init__(
        self, address: str | socket.socket, flag: str, *, is_protected: bool, unix_mode: int
    ) -> None:
        """Bind ``address``, or take it over if it is a socket that is already listening.

        Only if ``is_protected`` is True may the address be one that other machines can reach,
        rather than a loopback address. Raise CannotBind if binding fails; its text names ``flag``,
        the flag or keyword that sets the address.
        """
        self._file: SocketFile | None = None
        if isinstance(address, socket.socket):
            self.socket = address
        elif path := unix_path_of(address):
            try:
                self.socket = listen_unix(path, unix_mode)
                self._file = SocketFile(path)
            except OSError as error:
                advice = _advice_for_path(error, path, flag)
                raise CannotBind(f"cannot listen on {address}: {advice}") from None
        else:
            self.socket = listen(parse_address(address, is_protected=is_protected), flag)

    def url(self, scheme: str) -> str:
        """Return the URL at which clients connect, to be shown in the log."""
        if self._file is not None:
            return describe_address(scheme, f"unix:{self._file.path}")
        url = describe_address(scheme, address_of(self.socket))
        return url if self.socket.family == socket.AF_UNIX else f"{url}/"

    def close(self) -> None:
        """Close the socket. If it was bound to a path here, remove its file."""
        if self._file is not None:
            self._file.remove()
            # Remove the file only once. If ``close`` is called again, another server may meanwhile
            # have created a file with the same path and the same inode number, which must not be
            # removed.
            self._file = None
        self.socket.close()


def address_of(listener: socket.socket) -> str:
    """Return where a socket listens, as HOST:PORT or unix:PATH."""
    name = listener.getsockname()
    if listener.family == socket.AF_UNIX:
        return "unix:" + os.fsdecode(name).replace("\0", "@")
    return Address(*name[:2]).origin


def describe_address(scheme: str, address: str) -> str:
    """Return an address as the log shows it: a URL for HOST:PORT, and unix:PATH for a Unix socket,
    which has no URL."""
    if not unix_path_of(address):
        return f"{scheme}://{address}"
    return f"{address} with TLS" if scheme == "https" else address


def parse_address(text: str, *, is_protected: bool = False) -> Address:
    """Parse ``127.0.0.1:8080``, ``[::1]:8080`` or ``localhost:8080``.

    Raises CannotBind if the text is invalid, or if the host is not a loopback address and
    ``is_protected`` is False.
    """
    found = re.fullmatch(r"(?:\[([0-9a-fA-F:.]+)\]|([^:\[\]]+)):(\d{1,5})", text)
    if found is None or int(found[3]) > 65535:
        raise CannotBind(
            f"{text!r} is not a valid address: write HOST:PORT, such as 127.0.0.1:8080"
        )
    host = found[1] or found[2]
    if host == "localhost":
        host = "127.0.0.1"
    if not is_protected and not _is_loopback(host):
        raise CannotBind(
            f"cannot listen on {text}, because only loopback addresses are allowed without TLS and "
            f"a token: write 127.0.0.1:{found[3]}, or add --tls-cert, --tls-key and --token for "
            "access from other machines"
        )
    return Address(host, int(found[3]))


def listen(address: Address, flag: str) -> socket.socket:
    """Return a listening socket. Clients can connect from now on; the kernel queues them until the
    server accepts them.

    Raises CannotBind, whose text names the ``flag`` that sets the address.
    """
    try:
        return listen_tcp(*address)
    except OSError as error:
        advice = _advice(error, flag)
        raise CannotBind(f"cannot listen on {address.origin}: {advice}") from None


def send_listener(launcher: socket.socket, listener: socket.socket) -> None:
    """Send the listening socket to a new web server process over ``launcher``, the connection
    between the launcher and that process. This must be the first message on the connection."""
    socket.send_fds(launcher, [b"\n"], [listener.fileno()])


def receive_listener(launcher: socket.socket) -> socket.socket:
    """Receive the listening socket that the launcher has sent with ``send_listener``."""
    _, descriptors, _, _ = socket.recv_fds(launcher, 1, 1)
    if not descriptors:
        raise SystemExit("the launcher is gone")
    return socket.socket(fileno=descriptors[0])


def known_hosts(listener: socket.socket, others: Sequence[str]) -> frozenset[str]:
    """Return the values that the ``Host`` header of a request may have.

    ``others`` are the names under which a proxy forwards requests, with or without a port.
    """
    ours = names = {"localhost", "127.0.0.1", "[::1]"}
    if listener.family != socket.AF_UNIX:
        address = Address(*listener.getsockname()[:2])
        names.add(address.origin.rpartition(":")[0])
        ours = {f"{name}:{address.port}" for name in names}
        if address.port == 80:
            ours |= names
    return frozenset(host.lower() for host in (*ours, *others))


def is_local(listener: socket.socket) -> bool:
    """Return True if only this machine can connect to the TCP socket."""
    return _is_loopback(listener.getsockname()[0])


def _is_loopback(host: str) -> bool:
    with contextlib.suppress(ValueError):
        return ipaddress.ip_address(host).is_loopback
    return False


def _advice_for_path(error: OSError, path: str, flag: str) -> str:
    directory = os.path.dirname(os.path.abspath(path))
    reasons: dict[int | None, str] = {
        errno.EADDRINUSE: "this socket belongs to another process or user; stop that server",
        errno.ENOTSOCK: "a file that is not a socket exists at this path; remove it",
        errno.ENOENT: f"the directory {directory} does not exist; create it",
        errno.EACCES: f"this user may not write to {directory}; change the directory's permissions",
    }
    if error.errno in reasons:
        return f"{reasons[error.errno]}, or choose another path with {flag}"
    return f"{error.strerror or error}; choose another path with {flag}"


def _advice(error: OSError, flag: str) -> str:
    if error.errno == errno.EADDRINUSE:
        return f"another process uses this port; stop it, or choose another port with {flag}"
    if error.errno == errno.EACCES:
        return (
            "a port below 1024 needs root or CAP_NET_BIND_SERVICE; choose a higher port with "
            f"{flag}"
        )
    return f"{error.strerror}; choose another address with {flag}"
