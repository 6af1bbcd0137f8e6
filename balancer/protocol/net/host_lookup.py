"""Resolve a host name in a thread, because a look-up may take many seconds."""

import socket
import threading
from contextlib import suppress


class Lookup(threading.Thread):
    """A thread that resolves one host name. It starts as soon as it is created, and is a daemon, so
    a slow look-up does not delay the end of the process."""

    def __init__(self, host: str, known: list[str]) -> None:
        super().__init__(daemon=True)
        self.hosts = known
        """The host's IP addresses, in the resolver's order. These are the ``known`` addresses of an
        earlier look-up until the name server answers, and remain so if it never does."""
        self._host = host
        # If no thread can be started, keep the known addresses. The next look-up tries again.
        with suppress(RuntimeError):
            self.start()

    def run(self) -> None:
        try:
            # Pass the name as bytes. For a str, Python would first import the IDNA codec.
            found = socket.getaddrinfo(self._host.encode(), None, type=socket.SOCK_STREAM)
        except OSError as error:
            if error.errno == socket.EAI_NONAME:
                self.hosts = []
        else:
            hosts = dict.fromkeys(str(entry[4][0]) for entry in found)
            self.hosts = [f"[{host}]" if ":" in host else host for host in hosts]


def needs_lookup(host: str) -> bool:
    """Return True if the host is a name that must be resolved: neither an IP address nor
    ``localhost``."""
    family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
    try:
        socket.inet_pton(family, host.strip("[]").partition("%")[0])
    except OSError:
        return host != "localhost"
    return False
