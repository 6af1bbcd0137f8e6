"""Start processes that hold one socket of another ZeroMQ library.

A peer gets its role and an address as its last arguments. A client connects a REQ socket; a worker
binds a REP socket. The peer first prints the name of its library. Then it sends each line of its
input as a message, and prints the last frame of each message that it receives. Both are
hexadecimal, so a peer needs no msgpack.
"""

import os
import select
import subprocess
import sys
from pathlib import Path

from tests.support.waiting import PATIENCE_S

HERE = Path(__file__).parent


def c_command(kind, library):
    return [sys.executable, "-S", HERE / "c_peer.py", kind, library]


def node_command(package):
    return ["node", HERE / "node_peer.js", Path(package).resolve()]


def java_command(jar, directory):
    """Compile the peer into the directory, and return its command."""
    subprocess.run(["javac", "-cp", jar, "-d", directory, HERE / "JavaPeer.java"], check=True)
    return ["java", "-XX:-UsePerfData", "-cp", f"{jar}:{directory}", "JavaPeer"]


class Peer:
    """A peer process, as a context manager. Reads raise OSError if it ends or stays silent."""

    def __init__(self, command, role, address):
        self.address = address
        self._command = [*command, role, address]

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()

    def start(self):
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(self._command, stdin=pipe, stdout=pipe)
        self._unread = b""
        try:
            self.library = self._read_line()
        except BaseException:
            self.kill()
            raise

    def kill(self):
        with self._process:
            self._process.kill()

    def fileno(self):
        return self._process.stdout.fileno()

    def send(self, frame):
        self._process.stdin.write(frame.hex().encode() + b"\n")
        self._process.stdin.flush()

    def receive(self):
        return bytes.fromhex(self._read_line())

    def _read_line(self):
        while b"\n" not in self._unread:
            if not select.select([self], [], [], PATIENCE_S)[0]:
                raise TimeoutError(f"the peer printed nothing for {PATIENCE_S} s")
            if not (data := os.read(self.fileno(), 1 << 16)):
                raise OSError(f"the peer ended with code {self._process.wait()}")
            self._unread += data
        line, _, self._unread = self._unread.partition(b"\n")
        return line.decode()
