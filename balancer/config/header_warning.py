"""Warn of a pool whose workers may take the header of a request for its payload.

Most REP workers read one frame. Some ZeroMQ libraries then drop the second frame in silence, so the
client gets a wrong result, and no failure would lead the user to the option ``header``. A worker's
behaviour cannot show how many frames it reads, so the user is asked to choose.
"""

from balancer.config.cluster import Config


def header_warnings(config: Config) -> list[str]:
    """Return a warning for each pool that could have ``header = false``, and has not chosen."""
    return [
        f"the workers of the pool {pool.name!r} get two frames: a header, then the payload. If "
        "they read only one frame, set header = false in the pool; otherwise set header = true to "
        "hide this warning"
        for pool in (config.pools_behind_app if config.app else config.pools)
        if pool.header is None and not (pool.handler or pool.probe)
    ]
