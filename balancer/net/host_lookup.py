"""Resolve a host name in a thread, because a look-up may take many seconds."""

import socket
import threading
from contextlib import suppress


class Lookup(threading.Thread):
    """One look-up of a host name, which begins at once. Nobody has to wait for its end."""

    def __init__(self, host: str, known: list[str]) -> None:
        super().__init__(daemon=True)
        self.hosts = known
        """The numeric hosts, in the resolver's order. The ``known`` ones stay while the name server
        does not answer."""
        self._host = host
        with suppress(RuntimeError):  # no thread is left; the next look-up tries again
            self.start()

    def run(self) -> None:
        try:
            # As bytes, because Python would import a codec for a text.
            found = socket.getaddrinfo(self._host.encode(), None, type=socket.SOCK_STREAM)
        except OSError as error:
            if error.errno == socket.EAI_NONAME:
                self.hosts = []
        else:
            hosts = dict.fromkeys(str(entry[4][0]) for entry in found)
            self.hosts = [f"[{host}]" if ":" in host else host for host in hosts]


def needs_lookup(host: str) -> bool:
    """Return False for an IP address and for ``localhost``."""
    family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
    try:
        socket.inet_pton(family, host.strip("[]").partition("%")[0])
    except OSError:
        return host != "localhost"
    return False
