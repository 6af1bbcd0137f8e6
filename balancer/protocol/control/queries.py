"""Connect to a running cluster, send it commands, and follow its events.

Each message is a JSON object whose key ``op`` names its kind. A reply has the ``op`` of its
request. If the request was refused, the reply has an ``error`` that says why. A client may name
itself in the key ``by``, for the log. The table lists each ``op``, and after the colon the further
keys of its request.

============================================  =====================================================
request                                       reply
============================================  =====================================================
``status``                                    ``cluster``, ``workers``, ``pools``, ``queue``, …
``ping``                                      no fields; the launcher answers without the balancer
``stop``                                      ``drain_timeout_s``: how long the shutdown may take
``drain``, ``ready``, ``kill``: ``worker``    ``did``: a sentence that says what was done;
                                              ``changed``: false if there was nothing to do
``restart``: ``worker``; without it, all      ``did`` and ``changed``
``restart_older``: ``worker``, ``since``;     ``done`` and ``since``; perhaps warnings; ``replaced``
both may be null                              and ``of``, which count the local workers
``scale``: ``pool``, ``workers``, which is    ``did`` and ``changed``
a number or a range like ``"1..8"``
``endpoints``: ``pool``, ``endpoints``        ``did`` and ``changed``
``reload``: ``begins``                        ``done``; perhaps warnings
``trace``: ``request``, or ``last`` and       ``requests``: see ``balancer.router.reports.traces``
``troubled``
``events``: ``last``, ``follow``              an ``event`` for each of the ``last`` events; then
                                              ``events`` with ``count``, or with ``follow`` each
                                              new ``event`` until the client disconnects
============================================  =====================================================

A client that waits for a restart or a reload polls until ``done`` is true. ``restart_older``
replaces the workers that loaded their code before the time ``since``. The client first sends null,
which means now, and then repeats the ``since`` of the reply. For ``reload``, ``begins`` is true in
the first request, which starts the reload, and false in the following ones.

Both replies may have two warnings. ``left_out`` names the remote workers that could not be
restarted. ``error_of_views`` is the error of a worker that has started, but could not import its
Django views.
"""

import contextlib
import os
import socket
import struct
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

from balancer.protocol.control.channel import (
    LINE_BYTES_MAX,
    Message,
    decode_message,
    encode_message,
)
from balancer.protocol.control.discovery import control_paths, is_listening, known_names

POLL_INTERVAL_S = 0.1
RESTORE_TIMEOUT_S = 2.0
"""How long a command waits for a running cluster to create its control socket again, if the
socket's file has been removed."""
_SOL_LOCAL, _LOCAL_PEERCRED = 0, 1  # from sys/un.h of macOS


class NotRunning(Exception):
    """Raised if no cluster of that name answers."""


def connect(name: str, timeout_s: float = 5.0) -> socket.socket:
    """Return a connection to this user's running cluster. Raise NotRunning if there is none."""
    began_at = time.monotonic()
    while True:
        try:
            return _connect_once(name, timeout_s)
        except BlockingIOError as error:
            # The cluster exists, but its queue of connections to accept is full (EAGAIN in
            # unix(7)). Try again until the timeout.
            if time.monotonic() >= began_at + timeout_s:
                raise NotRunning(name) from TimeoutError(*error.args)
            time.sleep(0.01)
        except OSError as error:
            # If Linux still lists the cluster's socket, the cluster is running and only the
            # socket's file has been removed. The cluster will soon create the file again.
            is_late = time.monotonic() >= began_at + min(timeout_s, RESTORE_TIMEOUT_S)
            if is_late or not is_listening(name):
                raise NotRunning(name) from error
            time.sleep(0.05)


def _connect_once(name: str, timeout_s: float | None) -> socket.socket:
    for path in control_paths(name):
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(timeout_s)
        try:
            connection.connect(str(path))
            # Whoever can write to a directory on the path may have replaced the socket since
            # control_paths checked its owner.
            if _peer_uid(connection) != os.getuid():
                raise PermissionError
            return connection
        except OSError as error:
            connection.close()
            if isinstance(error, BlockingIOError | TimeoutError):
                raise
    raise ConnectionRefusedError


def _peer_uid(connection: socket.socket) -> int:
    """Return the id of the user who listens at the other end of a Unix socket."""
    if sys.platform == "linux":
        credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
    else:
        credentials = connection.getsockopt(_SOL_LOCAL, _LOCAL_PEERCRED, 76)
    # The id is the second field both in Linux's struct ucred and in macOS's struct xucred.
    return int(struct.unpack_from("II", credentials)[1])


def ask(name: str, op: str, timeout_s: float = 5.0, **fields: Any) -> Message:
    """Send one request to the running cluster and return its reply. Raise NotRunning if there is no
    cluster or no reply."""
    with connect(name, timeout_s) as connection:
        try:
            connection.sendall(encode_message({"op": op, **fields}))
            with connection.makefile("rb") as stream:
                line = stream.readline(LINE_BYTES_MAX)
        except OSError as error:
            raise NotRunning(name) from error
    reply = decode_message(line)
    if reply is None:
        raise NotRunning(name)
    return reply


def follow_restart(ask_cluster: Callable[..., Message], worker: str | None) -> Iterator[Message]:
    """Restart a worker, a pool, or with None all workers, and yield the cluster's replies until one
    says that the restart is done or has failed. ``ask_cluster(op, **fields)`` sends a request."""
    since = None
    while True:
        reply = ask_cluster("restart_older", worker=worker, since=since)
        yield reply
        if "error" in reply or reply["done"]:
            return
        since = reply["since"]
        time.sleep(POLL_INTERVAL_S)


def follow(name: str, question: Message) -> Iterator[Message]:
    """Yield a running cluster's events as they arrive, until the cluster has sent all that were
    asked for, or has ended. Raise NotRunning if there is no such cluster."""
    with connect(name) as connection:
        connection.sendall(encode_message({"op": "events", **question}))
        connection.settimeout(None)
        with connection.makefile("rb") as stream, contextlib.suppress(ConnectionError):
            while (message := decode_message(stream.readline(LINE_BYTES_MAX))) is not None:
                if message["op"] != "event":
                    return
                yield {key: value for key, value in message.items() if key != "op"}


def running_names() -> list[str]:
    """Return the names of all clusters of this user that accept a connection."""
    names = []
    for name in known_names():
        with contextlib.suppress(NotRunning):
            connect(name, timeout_s=0.2).close()
            names.append(name)
    return names


def wait_until_gone(name: str, timeout_s: float) -> bool:
    """Wait for the launcher of the cluster with this name to end. Return False if it is still
    running."""
    deadline = time.monotonic() + timeout_s
    try:
        with _connect_once(name, None) as connection:
            connection.settimeout(max(0.0, deadline - time.monotonic()) or None)
            return connection.recv(1) == b""
    except TimeoutError:
        return False
    except OSError:
        return True
