"""Find the signature of the function behind a path, from the descriptions of its pools."""

from functools import lru_cache

from balancer.web.gateway.arguments.description import description_in
from balancer.web.gateway.arguments.signature import Signature
from balancer.web.gateway.cluster_paths import ClusterPaths


class PathSignatures:
    """A cache of the signatures of paths, which is emptied when the pools change."""

    def __init__(self, paths: ClusterPaths) -> None:
        self._paths = paths
        self._pools = paths.pools
        self._cached = lru_cache(maxsize=128)(self._find)

    def at(self, path: str) -> Signature | None:
        """Return the signature of a path, or None while all of its pools are starting."""
        if self._pools is not self._paths.pools:
            self._pools = self._paths.pools
            self._cached.cache_clear()
        return self._cached(path)

    def _find(self, path: str) -> Signature | None:
        pools = self._paths.ready_for(path)
        if not pools and self._paths.serving(path):
            return None
        found = [description_in(one, path).to_signature() for one in pools if one.descriptions]
        # Any of several handlers may get the request, so use only what they agree on.
        if not found or any(one.schema != found[0].schema for one in found):
            return Signature()
        return found[0] if all(one == found[0] for one in found) else Signature(found[0].schema)
