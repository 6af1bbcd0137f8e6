"""Find the signature of the function behind a path, from the descriptions of its pools."""

from functools import lru_cache

from balancer.web.gateway.arguments.common_signature import UNKNOWN, common_signature
from balancer.web.gateway.arguments.description import descriptions_of
from balancer.web.gateway.arguments.signature import Signature
from balancer.web.gateway.cluster_paths import ClusterPaths


class PathSignatures:
    """A cache of the signatures of paths, which is emptied when the pools change."""

    def __init__(self, paths: ClusterPaths) -> None:
        self._paths = paths
        self._pools = paths.pools
        self._cached = lru_cache(maxsize=128)(self._find)

    def at(self, path: str) -> Signature | None:
        """Return the signature of a path, or None while all of its pools have yet to tell it."""
        if self._pools is not self._paths.pools:
            self._pools = self._paths.pools
            self._cached.cache_clear()
        return self._cached(path)

    def _find(self, path: str) -> Signature | None:
        pools = self._paths.described_for(path)
        if not pools and self._paths.serving(path):
            return None
        found = descriptions_of(pools, path)
        if not any(one.signature for one in found):
            fix = "" if found else "; set probe = true, and run current Python workers there"
            return Signature(doubt=f"no worker has told its signature, so {UNKNOWN}{fix}")
        return common_signature([one.to_signature() for one in found])
