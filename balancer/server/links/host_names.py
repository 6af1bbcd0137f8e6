"""Resolve the host names in workers' addresses without blocking the balancer."""

import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from time import monotonic

LOOKUP_TIMEOUT_S = 2.0
_LOOKUP_CHECK_S = 0.02


class _Lookup(threading.Thread):
    """A thread that resolves one host name."""

    def __init__(self, host: str, known: list[str]) -> None:
        super().__init__(daemon=True)
        self.hosts = known
        """The numeric hosts. The earlier ones stay while the name server does not answer."""
        self._host = host

    def run(self) -> None:
        try:
            # As bytes, because Python would import a codec for a text.
            found = socket.getaddrinfo(self._host.encode(), None, type=socket.SOCK_STREAM)
        except OSError as error:
            if error.errno == socket.EAI_NONAME:
                self.hosts = []
        else:
            hosts = {str(entry[4][0]) for entry in found}
            self.hosts = sorted(f"[{host}]" if ":" in host else host for host in hosts)


class HostNames:
    """Resolves host names in threads, one at a time for each name.

    A lookup may take many seconds. In the main thread it would stop all requests. In libzmq's I/O
    thread it would stop the messages and heartbeats of all workers.
    """

    def __init__(self, after: Callable[[float, Callable[[], None]], None]) -> None:
        self._after = after
        self._lookups: dict[str, _Lookup] = {}

    def resolve(self, address: str, on_result: Callable[[list[str]], None]) -> None:
        """Resolve the host name of an address, and call ``on_result`` with the numeric addresses,
        IPv4 first. The list is empty after a failure. An address without a name gets its result at
        once."""
        host, _, port = address.removeprefix("tcp://").rpartition(":")
        if not address.startswith("tcp://") or _needs_no_lookup(host):
            on_result([address.replace("tcp://localhost:", "tcp://127.0.0.1:")])
            return
        lookup, ends_at = self._look_up(host), monotonic() + LOOKUP_TIMEOUT_S

        def check() -> None:
            if lookup.is_alive() and monotonic() < ends_at:
                self._after(_LOOKUP_CHECK_S, check)
            else:
                on_result([f"tcp://{one}:{port}" for one in lookup.hosts])

        self._after(_LOOKUP_CHECK_S, check)

    def _look_up(self, host: str) -> _Lookup:
        lookup = self._lookups.get(host)
        if lookup is None or not lookup.is_alive():
            lookup = self._lookups[host] = _Lookup(host, lookup.hosts if lookup else [])
            with suppress(RuntimeError):  # no thread is left; the next connection tries again
                lookup.start()
        return lookup


def _needs_no_lookup(host: str) -> bool:
    family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
    try:
        socket.inet_pton(family, host.strip("[]").partition("%")[0])
    except OSError:
        return host == "localhost"
    return True
