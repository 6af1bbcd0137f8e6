"""Make hosts from network namespaces, and break their connections.

    with Network() as network:
        a, b = network.add_host(), network.add_host()
        b.start([sys.executable, "-m", "http.server", "--bind", b.address])
        b.cut()

The hosts share a bridge in a further namespace, and no route leads out. The namespaces have no
names, so they end with their last process, and any number of networks can exist at once. All hosts
have the files, the process ids and the clock of this machine.
"""

import os
import shutil
import signal
import subprocess
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

from tests.support.processes import PROJECT
from tests.support.waiting import wait_until

PACKAGES = {"ip": "iproute2", "nft": "nftables", "unshare": "util-linux", "nsenter": "util-linux"}


@cache
def why_unavailable():
    """Return why this machine cannot make hosts, or an empty text if it can."""
    if os.geteuid() != 0:
        return "network namespaces need root"
    if missing := {package for name, package in PACKAGES.items() if not shutil.which(name)}:
        return f"network namespaces need `apt-get install {' '.join(sorted(missing))}`"
    try:
        with Network() as network:
            network.add_host().deaf()
    except OSError as error:
        return f"network namespaces cannot be made: {' '.join(str(error).split())}"
    return ""


class Namespace:
    """A network namespace and its processes. ``prefix`` runs a command in it."""

    def __init__(self):
        self._open()

    def _open(self):
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        command = ["unshare", "--net", "sh", "-c", "echo && exec cat"]
        # In a session of its own, it outlives Ctrl-C until ``close`` has ended the other processes.
        self._holder = subprocess.Popen(command, text=True, start_new_session=True, **pipes)
        if not self._holder.stdout.readline():
            raise OSError(self._holder.communicate()[1])
        self._path = f"/proc/{self._holder.pid}/ns/net"
        self._children = []
        self.prefix = ["nsenter", f"--net={self._path}"]

    def run(self, command, **options):
        """Run a command to its end and return its output. Raise OSError if it fails."""
        options = {"cwd": PROJECT, "timeout": 120, **options}
        done = subprocess.run([*self.prefix, *command], capture_output=True, text=True, **options)
        if done.returncode:
            raise OSError(f"{command} failed: {done.stdout}{done.stderr}")
        return done.stdout

    def start(self, command, **options):
        """Start a command and return its Popen. The process ends with the namespace."""
        options = {"cwd": PROJECT, "stdin": subprocess.DEVNULL, **options}
        self._children.append(child := subprocess.Popen([*self.prefix, *command], **options))
        return child

    def configure(self, *lines):
        """Run these commands of ``ip``."""
        self.run(["ip", "-batch", "-"], input="\n".join(lines))

    @contextmanager
    def entered(self):
        """Move the calling thread here. Sockets and threads that it creates stay here. A ZeroMQ
        context connects from the namespace in which it got its first socket."""
        with open("/proc/thread-self/ns/net") as before, open(self._path) as here:
            os.setns(here, os.CLONE_NEWNET)
            try:
                yield
            finally:
                os.setns(before, os.CLONE_NEWNET)

    def pids(self):
        """Return the running processes that were started here, and their descendants."""
        here, found = os.readlink(self._path), set()
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if os.readlink(process / "ns/net") == here:
                    found.add(int(process.name))
        return found - {os.getpid(), self._holder.pid}

    def close(self):
        """Kill all processes of the namespace, which removes it."""
        if self._holder.poll() is not None:
            return
        self.kill_processes()
        self._holder.kill()
        self._holder.communicate()

    def kill_processes(self):
        """Kill all processes of the namespace, and wait for their end."""
        self._send_kill()
        for child in self._children:  # it may not have entered the namespace yet
            child.kill()
        wait_until(lambda: not self._send_kill(), what="the processes of a host have ended")
        for child in self._children:
            child.wait()

    def _send_kill(self):
        for pid in (pids := self.pids()):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        return pids


class Host(Namespace):
    """A namespace with loopback, and with ``address`` on its interface eth0."""

    def __init__(self, switch, number):
        super().__init__()
        self.address = f"10.77.0.{number}"
        self._switch, self._port = switch, f"port{number}"
        self._mac = f"02:00:00:00:00:{number:02x}"

    def connect(self):
        """Connect the host to the bridge."""
        peer = f"name eth0 address {self._mac} netns {self._holder.pid}"
        self._switch.configure(
            f"link add name {self._port} type veth peer {peer}",
            f"link set {self._port} master bridge0 up",
        )
        self.configure("link set lo up", f"addr add {self.address}/24 dev eth0", "link set eth0 up")

    def cut(self):
        """Take the link down."""
        self._switch.configure(f"link set {self._port} down")

    def deaf(self):
        """Drop the IP packets that come to the host."""
        self._drop("input", "iif")

    def mute(self):
        """Drop the IP packets that the host sends."""
        self._drop("output", "oif")

    def _drop(self, hook, match):
        chain = f"chain {hook} {{ type filter hook {hook} priority 0; {match} eth0 drop; }}"
        self.run(["nft", f"table ip faults {{ {chain}; }}"])

    def heal(self):
        """Undo ``cut``, ``deaf`` and ``mute``."""
        self.run(["nft", "add table ip faults; delete table ip faults"])
        self._switch.configure(f"link set {self._port} up")

    def vanish(self):
        """Kill all processes and forget all connections, without a packet to any peer."""
        self._switch.configure(f"link delete {self._port}")
        self.close()

    def boot(self):
        """Return after ``vanish`` with the same address, no process and a new ``prefix``."""
        self._open()
        self.connect()


class Network:
    """Hosts on one bridge, which is the interface bridge0 of ``switch``."""

    def __enter__(self):
        self.hosts, self.switch = [], Namespace()
        try:
            self.switch.configure("link add name bridge0 type bridge", "link set bridge0 up")
        except BaseException:
            self.switch.close()
            raise
        return self

    def __exit__(self, *_):
        for namespace in (*self.hosts, self.switch):
            namespace.close()

    def add_host(self):
        """Return a new host. The first has the address 10.77.0.1."""
        self.hosts.append(host := Host(self.switch, len(self.hosts) + 1))
        host.connect()
        return host
