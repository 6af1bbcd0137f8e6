"""The environment variables by which the launcher tells a worker about its pool."""

ONLY_POOL_VARIABLE = "FAILOVER_CLUSTER_ONLY_POOL"
"""It is set if the worker's pool gets all requests of its cluster. It is no flag, because a worker
of an earlier release would refuse to start with an unknown flag."""
MEMORY_LIMIT_VARIABLE = "FAILOVER_CLUSTER_HAS_MEMORY_LIMIT"
"""It is set if the launcher applies a ``memory_limit`` to the worker."""
