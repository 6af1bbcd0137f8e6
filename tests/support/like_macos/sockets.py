"""Sockets as on macOS. Each rule names its place in XNU.

- A Unix socket holds 8 KiB (uipc_usrreq.c), and SO_SNDBUF is not doubled (sbreserve).
- An accepted socket has the buffer size of its listener (sonewconn_internal).
- A send ignores MSG_DONTWAIT (sosendcheck).
- No option can be set once both directions are closed (sosetoptlock).
- A socket has no TIOCOUTQ, but the option SO_NWRITE, which is 0 for a Unix socket (uipc_send).
- The option LOCAL_PEERCRED gives the peer's user id in a struct xucred (uipc_ctloutput).
"""

import _socket
import errno
import fcntl
import os
import stat
import struct
import sys
from _socket import AF_UNIX, MSG_DONTWAIT, SO_PEERCRED, SO_SNDBUF, SOL_SOCKET, socketpair
from _socket import socket as LinuxSocket
from fcntl import ioctl
from select import POLLHUP, POLLRDHUP, poll
from termios import TIOCOUTQ

UNIX_BUFFER_BYTES = 8 * 1024
SO_NWRITE = 0x1024
SOL_LOCAL, LOCAL_PEERCRED = 0, 1
LINUX_BUFFER_BYTES = 208 * 1024


class Socket(LinuxSocket):
    __slots__ = ("_unread_bytes",)

    def __init__(self, family=-1, type=-1, proto=-1, fileno=None):
        super().__init__(family, type, proto, fileno)
        self._unread_bytes = 0
        """What was sent since the peer last had read everything."""
        if fileno is None and self.family == AF_UNIX:
            _set_buffer(self, UNIX_BUFFER_BYTES)

    def _accept(self):
        descriptor, address = super()._accept()
        if self.family == AF_UNIX:
            size_bytes = self.getsockopt(SOL_SOCKET, SO_SNDBUF)
            _set_buffer(accepted := LinuxSocket(fileno=descriptor), size_bytes)
            accepted.detach()
        return descriptor, address

    def send(self, data, flags=0):
        return self._send(LinuxSocket.send, [data], data, flags & ~MSG_DONTWAIT)

    def sendall(self, data, flags=0):
        return self._send(LinuxSocket.sendall, [data], data, flags & ~MSG_DONTWAIT)

    def sendmsg(self, parts, rights=(), flags=0, *address):
        parts = list(parts)
        arguments = parts, rights, flags & ~MSG_DONTWAIT, *address
        return self._send(LinuxSocket.sendmsg, parts, *arguments)

    def _send(self, send, parts, *arguments):
        """Send with a larger buffer as long as the bytes would fit on macOS. Linux charges the
        buffer several hundred bytes for even the smallest write."""
        if self.family != AF_UNIX or self.getsockopt(SOL_SOCKET, SO_SNDBUF) != UNIX_BUFFER_BYTES:
            return send(self, *arguments)
        if not _queued_bytes(self):
            self._unread_bytes = 0
        self._unread_bytes += sum(memoryview(part).nbytes for part in parts)
        if self._unread_bytes > UNIX_BUFFER_BYTES:
            return send(self, *arguments)
        _set_buffer(self, LINUX_BUFFER_BYTES)
        try:
            return send(self, *arguments)
        finally:
            if self.fileno() >= 0:
                _set_buffer(self, UNIX_BUFFER_BYTES)

    def setsockopt(self, level, option, *value):
        if self.fileno() >= 0 and self._is_disconnected():
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
        if (level, option) == (SOL_SOCKET, SO_SNDBUF) and self.family == AF_UNIX:
            return _set_buffer(self, *value)
        return super().setsockopt(level, option, *value)

    def _is_disconnected(self):
        # Linux also reports POLLHUP for a socket that was never connected, but without POLLRDHUP.
        (events := poll()).register(self, POLLRDHUP)
        return any(ready & POLLHUP and ready & POLLRDHUP for _, ready in events.poll(0))

    def getsockopt(self, level, option, *size):
        if (level, option) == (SOL_LOCAL, LOCAL_PEERCRED) and self.family == AF_UNIX:
            _, uid, gid = struct.unpack("iII", super().getsockopt(SOL_SOCKET, SO_PEERCRED, 12))
            return struct.pack("IIhI60x", 0, uid, 1, gid)
        if (level, option) != (SOL_SOCKET, SO_NWRITE):
            return super().getsockopt(level, option, *size)
        return 0 if self.family == AF_UNIX else _queued_bytes(self)


def _queued_bytes(connection):
    return int.from_bytes(ioctl(connection, TIOCOUTQ, bytes(4)), sys.byteorder)


def _set_buffer(connection, size_bytes):
    LinuxSocket.setsockopt(connection, SOL_SOCKET, SO_SNDBUF, size_bytes // 2)


def _socket_pair(*arguments):
    ends = socketpair(*arguments)
    for end in ends:
        _set_buffer(end, UNIX_BUFFER_BYTES)
    return tuple(Socket(fileno=end.detach()) for end in ends)


def _ioctl(file, request, *arguments):
    descriptor = file if isinstance(file, int) else file.fileno()
    if request == TIOCOUTQ and stat.S_ISSOCK(os.fstat(descriptor).st_mode):
        raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))
    return ioctl(file, request, *arguments)


def imitate():
    _socket.socket, _socket.socketpair, fcntl.ioctl = Socket, _socket_pair, _ioctl
