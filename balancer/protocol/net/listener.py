"""Listen at a TCP or Unix address, accept connections, and limit their number."""

import errno
import os
import selectors
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from time import monotonic

from balancer.protocol.net.log_throttle import LogThrottle

ACCEPTED_PER_TURN = 16
NO_DESCRIPTORS_PAUSE_S = 0.1
PATH_CHECK_INTERVAL_S = 0.5
_BACKLOG = 4096
_UNIX_BUFFER_BYTES = 208 * 1024
"""The size of the send buffer to set for Unix sockets on macOS, whose default of 8 KiB makes large
replies slow. The value is the default of Linux."""
KEEPALIVE = {"TCP_KEEPIDLE": 15, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 10}
"""The TCP keepalive settings, with which the kernel detects a vanished host after 65 s (tcp(7)).
That is longer than a client of this package waits for a silent server, so the server does not end a
connection that the client still counts on. TCP_USER_TIMEOUT is not set, because it would also
disconnect a client that is slow to read its replies."""
_NOTHING_LEFT = {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM}
_ENDED_ALREADY = {
    *(errno.ECONNABORTED, errno.ECONNRESET, errno.EHOSTDOWN, errno.EHOSTUNREACH, errno.ENETDOWN),
    *(errno.ENETUNREACH, errno.ENOPROTOOPT, errno.EOPNOTSUPP, errno.EPERM, errno.EPROTO),
    errno.ETIMEDOUT,
}
"""The errors of ``accept`` that concern only the new connection. The listener still works, so they
count as "no connection is waiting", as accept(2) advises."""


class CannotBind(Exception):
    """An address is invalid or cannot be bound. The text gives the reason and the fix."""


class NoDescriptors(Exception):
    """Raised if no connection can be accepted for now, because there is no file descriptor or no
    room left for it."""


class Acceptor:
    """Accept connections and pass each socket to ``on_accepted``.

    The listener is registered in ``selector``; ``after`` schedules a delayed call. ``room()``
    returns how many more connections the server may have. While that is 0 or less, or no file
    descriptor is left, new connections wait in the kernel's backlog, and ``on_full`` is called at
    most once a minute. If the file of a Unix socket is removed, the socket is bound again.
    """

    def __init__(
        self,
        listener: Listener,
        selector: selectors.BaseSelector,
        after: Callable[[float, Callable[[], None]], object],
        *,
        room: Callable[[], int],
        on_full: Callable[[], None],
        on_accepted: Callable[[socket.socket], None],
    ) -> None:
        self._selector = selector
        self._after = after
        self._room = room
        self._on_full = on_full
        self._on_accepted = on_accepted
        self._throttle = LogThrottle()
        self._listener = listener
        self._listen()
        if listener.path:
            after(PATH_CHECK_INTERVAL_S, self._keep_path)

    def _keep_path(self) -> None:
        listener = self._listener
        if listener.fileno() < 0:
            return  # the listener was closed
        self._after(PATH_CHECK_INTERVAL_S, self._keep_path)
        if listener.fileno() in self._selector.get_map() and not os.path.lexists(listener.path):
            self._selector.unregister(listener)
            # If binding fails because the directory is gone too, the next check tries again.
            with suppress(OSError, CannotBind):
                listener.bind_again()
            self._listen()

    def _listen(self) -> None:
        self._selector.register(self._listener, selectors.EVENT_READ, self._accept)

    def _accept(self) -> None:
        """Accept a limited number of waiting connections. The rest wait for the next call."""
        room = self._room()
        try:
            if room <= 0:
                raise NoDescriptors
            for _ in range(min(room, ACCEPTED_PER_TURN)):
                accepted = self._listener.accept()
                if accepted is None:
                    return
                self._on_accepted(accepted)
        except NoDescriptors:
            # Descriptors become free when clients disconnect, so try again later.
            self._selector.unregister(self._listener)
            self._after(NO_DESCRIPTORS_PAUSE_S, self._listen)
            if self._throttle.allows("full", monotonic()):
                self._on_full()


class Listener:
    """A non-blocking listening socket, TCP or Unix."""

    def __init__(self, address: str, ipc_mode: int = 0o600, option: str = "--bind") -> None:
        """Bind the address. Raise CannotBind if it is taken or invalid; its text names ``option``,
        with which the user sets the address. ``ipc_mode`` is the file mode for a Unix socket."""
        self.path = ""
        """The file of a Unix socket; empty if it has none."""
        self._ipc_mode = ipc_mode
        self._option = option
        scheme, _, place = address.partition("://")
        try:
            self._socket = self._bind_ipc(place, ipc_mode) if scheme == "ipc" else _bind_tcp(place)
        except OSError as error:
            fix = f"stop the process that uses the address, or give {option} another address"
            if error.errno == errno.EADDRNOTAVAIL:
                fix = f"give {option} an address of this machine"
            raise CannotBind(f"cannot bind {address}: {error.strerror or error}; {fix}") from error
        self._socket.setblocking(False)

    def _bind_ipc(self, path: str, mode: int) -> socket.socket:
        try:
            listener = listen_unix(path, mode)
        except OSError as error:
            if error.errno in (errno.EADDRINUSE, errno.ENOTSOCK):
                fix = f"give {self._option} another path"
                raise CannotBind(f"ipc://{path} is in use: {fix}") from None
            raise
        if sys.platform == "darwin":  # accepted connections inherit it
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _UNIX_BUFFER_BYTES)
        if not path.startswith("@"):
            self._file = SocketFile(path)
            self.path = self._file.path
        return listener

    def bind_again(self) -> None:
        """Replace a Unix socket whose file was removed. Raise OSError or CannotBind if that
        fails."""
        old, self._socket = self._socket, self._bind_ipc(self.path, self._ipc_mode)
        self._socket.setblocking(False)
        old.close()

    @property
    def address(self) -> str:
        """The bound address, with the actual port if the port was a wildcard."""
        if self._socket.family == socket.AF_UNIX:
            name = os.fsdecode(self._socket.getsockname())
            return f"ipc://@{name[1:]}" if name.startswith("\0") else f"ipc://{name}"
        host, port, *_ = self._socket.getsockname()
        return f"tcp://[{host}]:{port}" if ":" in host else f"tcp://{host}:{port}"

    def fileno(self) -> int:
        return self._socket.fileno()

    def accept(self) -> socket.socket | None:
        """Return the next connection, or None if there is none. Raise NoDescriptors if no file
        descriptor is left; wait a while before the next call."""
        try:
            connection, _ = self._socket.accept()
        except OSError as error:
            if error.errno in _NOTHING_LEFT:
                raise NoDescriptors from error
            if not isinstance(error, BlockingIOError) and error.errno not in _ENDED_ALREADY:
                raise
            return None
        connection.setblocking(False)
        # macOS cannot set options on a connection that was already reset. Reading reports the
        # reset.
        with suppress(OSError):
            _set_options(connection)
        return connection

    def close(self) -> None:
        if self.path:
            self._file.remove()
        self._socket.close()


class SocketFile:
    """The file of a Unix socket that this process has just bound."""

    def __init__(self, path: str) -> None:
        self.path = os.path.abspath(path)
        self._status = os.lstat(path)

    def remove(self) -> None:
        """Remove the socket's file, unless another listener has since replaced it with its own."""
        with suppress(OSError):
            if os.path.samestat(self._status, os.lstat(self.path)):
                os.unlink(self.path)


def _set_options(connection: socket.socket) -> None:
    if connection.family != socket.AF_UNIX:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        set_keepalive(connection)


def set_keepalive(connection: socket.socket) -> None:
    """Let the kernel end a silent TCP connection whose peer no longer exists."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in KEEPALIVE.items():
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def _bind_tcp(place: str) -> socket.socket:
    host, _, port = place.rpartition(":")
    return listen_tcp(host.strip("[]*"), 0 if port == "*" else int(port))


def listen_tcp(host: str, port: int) -> socket.socket:
    """Return a TCP socket that listens at this address. Raise OSError if that fails."""
    listener = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((host, port))
        listener.listen(_BACKLOG)
    except BaseException:
        listener.close()
        raise
    return listener


def listen_unix(path: str, mode: int) -> socket.socket:
    """Return a Unix socket that listens at this path with these permissions, or at ``@NAME``.

    The file of a socket that nobody listens on is replaced. Raise OSError if binding fails: with
    EADDRINUSE if a process may listen there, and with ENOTSOCK if another kind of file is there.
    """
    is_abstract = path.startswith("@")
    if not is_abstract and os.path.lexists(path):
        _remove_stale_socket(path)
    listener = socket.socket(socket.AF_UNIX)
    before = os.umask(0o777 & ~mode)
    try:
        listener.bind("\0" + path[1:] if is_abstract else path)
        listener.listen(_BACKLOG)
    except BaseException:
        listener.close()
        raise
    finally:
        os.umask(before)
    return listener


def _remove_stale_socket(path: str) -> None:
    if not Path(path).is_socket():
        raise OSError(errno.ENOTSOCK, os.strerror(errno.ENOTSOCK))
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        # Only a refused connection proves that nobody listens. Other errors, such as a full backlog
        # or a missing permission, may come from a socket that is in use.
        if probe.connect_ex(path) == errno.ECONNREFUSED:
            Path(path).unlink(missing_ok=True)
