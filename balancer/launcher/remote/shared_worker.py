"""Detect that two clusters use the same worker.

That is a mistake, because each cluster would consider the worker idle while it runs a request of
the other cluster. Two open connections alone do not prove it: the host of an earlier balancer may
have vanished without closing its connection. But only a running balancer sends heartbeats. So if
data arrives on both connections for a while, two balancers are running.
"""

from collections.abc import Collection
from dataclasses import dataclass
from itertools import combinations

TOGETHER_S = 2.0


@dataclass(eq=False, slots=True)
class Peer:
    """A connection that has passed the key check, with the times of its start and its latest
    data.
    """

    host: str
    connected_at: float
    heard_at: float


def warning_about(peers: Collection[Peer]) -> str:
    """Return a warning for the log if two of the peers use the worker at the same time, or else
    "".
    """
    for first, second in combinations(peers, 2):
        together_since = max(first.connected_at, second.connected_at)
        if min(first.heard_at, second.heard_at) >= together_since + TOGETHER_S:
            return (
                f"two clusters use this worker, from {first.host} and {second.host}: each may "
                "consider the worker idle, and kill it while it works for the other; give each "
                "cluster its own workers"
            )
    return ""
