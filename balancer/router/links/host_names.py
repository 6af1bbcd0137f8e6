"""Resolve the host names in workers' addresses without blocking the balancer."""

from collections.abc import Callable
from time import monotonic

from balancer.protocol.net.host_lookup import Lookup, needs_lookup

LOOKUP_TIMEOUT_S = 2.0
_LOOKUP_CHECK_S = 0.02


class HostNames:
    """Resolves host names in separate threads, with at most one lookup running for each name.

    A lookup may take many seconds. In the main thread it would stop all requests. Left to libzmq,
    it would run in libzmq's I/O thread, and stop the messages and heartbeats of all workers.
    """

    def __init__(self, after: Callable[[float, Callable[[], None]], None]) -> None:
        self._after = after
        self._lookups: dict[str, Lookup] = {}

    def resolve(self, address: str, on_result: Callable[[list[str]], None]) -> None:
        """Resolve the host name of an address, and call ``on_result`` with the numeric addresses,
        IPv4 first. If the name server does not answer in time, the result of the previous lookup is
        used. The list is empty if there is no such result, or if the name does not exist. An IP
        address, ``localhost`` or an ipc address gets its result at once."""
        host, _, port = address.removeprefix("tcp://").rpartition(":")
        if not address.startswith("tcp://") or not needs_lookup(host):
            on_result([address.replace("tcp://localhost:", "tcp://127.0.0.1:")])
            return
        lookup, ends_at = self._look_up(host), monotonic() + LOOKUP_TIMEOUT_S

        def check() -> None:
            if lookup.is_alive() and monotonic() < ends_at:
                self._after(_LOOKUP_CHECK_S, check)
            else:
                on_result([f"tcp://{one}:{port}" for one in sorted(lookup.hosts)])

        self._after(_LOOKUP_CHECK_S, check)

    def _look_up(self, host: str) -> Lookup:
        lookup = self._lookups.get(host)
        if lookup is None or not lookup.is_alive():
            lookup = self._lookups[host] = Lookup(host, lookup.hosts if lookup else [])
        return lookup
