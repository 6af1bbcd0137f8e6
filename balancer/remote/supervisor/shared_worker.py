"""Notice that two clusters use this worker. Each would think it idle while it works for the other.

A balancer sends heartbeats on its connection. So two connections that are both heard for a while
belong to two balancers that both run. The connection of one that has ended is silent, even if its
host has vanished without closing it.
"""

from collections.abc import Collection
from dataclasses import dataclass
from itertools import combinations

TOGETHER_S = 2.0


@dataclass(eq=False, slots=True)
class Peer:
    """A connection with the key, and when its bytes have arrived."""

    host: str
    connected_at: float
    heard_at: float


def warning_about(peers: Collection[Peer]) -> str:
    """Return the line for the log if two of the peers use the worker together, else ""."""
    for one, other in combinations(peers, 2):
        together_since = max(one.connected_at, other.connected_at)
        if min(one.heard_at, other.heard_at) >= together_since + TOGETHER_S:
            return (
                f"two clusters use this worker, from {one.host} and {other.host}: each takes it "
                "for idle, and kills it while it works for the other; give each its own workers"
            )
    return ""
