"""Find the address of a running cluster on this machine."""

import os
import shlex
import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from balancer.client.client import DEFAULT_ADDRESS
from balancer.protocol.control.discovery import control_paths, look_first_in
from balancer.protocol.control.runtime_directory import CLIENTS
from balancer.system.text.printable_text import quoted
lazy from balancer.protocol.control.queries import NotRunning, ask, running_names

CONNECT_S = 1.0
"""How long a private socket may take to accept a connection."""


def default_addresses(environ: Mapping[str, str]) -> list[str]:
    bind = environ.get("CLUSTER_BIND", "").rstrip("\r\n")
    return [bind or _private_address(environ) or DEFAULT_ADDRESS]


def address_of_cluster(name: str) -> str:
    """Return the address of the user's running cluster of this name. Raise LookupError if there is
    none."""
    if address := _private_address({**os.environ, "CLUSTER_NAME": name}):
        return address
    try:
        return _to_connect(ask(name, "status")["cluster"]["bind"])
    except NotRunning as error:
        running = ", ".join(running_names()) or "none"
        raise LookupError(
            f"no cluster named {quoted(name)} answers (running: {running}); --name selects a "
            "cluster, and --route a function"
        ) from error


def other_addresses(tried: Sequence[str]) -> Iterator[str]:
    """Yield a hint with the ``--connect`` option for each of this user's running clusters whose
    address is not in ``tried``. If CLUSTER_NAME is set, consider only the cluster of that name."""
    chosen = os.environ.get("CLUSTER_NAME", "").rstrip("\r\n")
    for name in [chosen] if chosen else running_names():
        with suppress(NotRunning, KeyError):
            bind = ask(name, "status")["cluster"]["bind"]
            address = _to_connect(bind)
            if bind not in tried and address not in tried:
                yield f"for the cluster {name!r}, write --connect {shlex.quote(address)}"


def _to_connect(bind: str) -> str:
    """Return the address at which this machine reaches a cluster with this ``bind``."""
    return bind.replace("tcp://*:", "tcp://127.0.0.1:")


def _private_address(environ: Mapping[str, str]) -> str | None:
    """Return the address of the private socket, if the user's cluster listens on one."""
    name = environ.get("CLUSTER_NAME", "").rstrip("\r\n") or "default"
    look_first_in(environ.get("CLUSTER_RUNTIME_DIR", "").rstrip("\r\n") or None)
    for control in control_paths(name):
        # Connect, because a killed cluster leaves the file behind.
        with suppress(OSError), socket.socket(socket.AF_UNIX) as probe:
            probe.settimeout(CONNECT_S)
            probe.connect(path := str(control.with_name(CLIENTS)))
            return f"ipc://{path}"
    return None
