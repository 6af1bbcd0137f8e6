"""A network namespace with so few source ports that a socket soon gets that of its destination."""

import shutil
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.support.machines.network import Namespace
from tests.support.waiting import wait_until

PORT = 18_000
"""Linux prefers even ports for connections, so it takes this one or the next but one."""
_TABLES = Path("/proc/thread-self/net")


@contextmanager
def few_source_ports():
    """Move the calling thread into a new namespace with four source ports, from PORT on."""
    if not all(map(shutil.which, ("ip", "unshare", "nsenter"))):
        pytest.skip("a network namespace needs `apt-get install iproute2 util-linux`")
    try:
        namespace = Namespace()
    except OSError as error:
        pytest.skip(f"a network namespace needs root: {error}")
    with closing(namespace):
        namespace.configure("link set lo up")
        with namespace.entered():
            set_source_ports(PORT, PORT + 3)
            yield


def set_source_ports(first, last):
    Path("/proc/sys/net/ipv4/ip_local_port_range").write_text(f"{first} {last}")


def sockets_at(port):
    """Return the kernel's line for each socket with this local port, also for a closed one."""
    lines = "".join((_TABLES / name).read_text() for name in ("tcp", "tcp6")).splitlines()
    return [line for line in lines if line.split()[1].endswith(f":{port:04X}")]


def wait_for_tries(count=8):
    """Wait until so many connections were tried. Fail as soon as a socket has PORT as its own."""

    def tries():
        assert sockets_at(PORT) == []
        lines = (_TABLES / "snmp").read_text().splitlines()
        names, values = (line.split() for line in lines if line.startswith("Tcp:"))
        return int(values[names.index("ActiveOpens")])

    wait_until(lambda: tries() >= count, what=f"{count} tries to connect")
