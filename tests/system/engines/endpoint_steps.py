"""Set the endpoints of a running cluster, look at its slots, and give a host its own DNS names."""

import socket

from tests.support.cluster import command_here

RESOLVER_FILES = {
    "hosts": "",
    "host.conf": "multi on\n",
    "nsswitch.conf": "hosts: files dns\n",
    # A silent server is waited for 150 s, which is longer than a test waits.
    "resolv.conf": "nameserver 127.0.0.1\noptions timeout:30 attempts:5\n",
}


def own_resolver(folder):
    """Return a prefix for a command that runs in the folder, and looks up names by its files."""
    for name, text in RESOLVER_FILES.items():
        (folder / name).write_text(text)
    mounts = "".join(f"mount --bind {name} /etc/{name} && " for name in RESOLVER_FILES)
    return ["unshare", "--mount", "sh", "-c", mounts + 'exec "$@"', "sh"]


EMPTY_POOL = '[[pool]]\nname = "jobs"\nendpoints = []\n'


def is_listening(address):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", int(address.rpartition(":")[2]))) == 0


def set_endpoints(cluster, *addresses, pool="jobs"):
    return command_here("endpoints", pool, "--name", cluster.name, *addresses)


def slots(cluster):
    return {worker["name"]: worker["endpoint"] for worker in cluster.look()["workers"]}
