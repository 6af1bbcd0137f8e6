"""Keep what the workers at endpoints have told about their handlers, for the HTTP gateway."""

from balancer.config.pools import PoolConfig

VERSIONS_MAX = 4
"""The most descriptions of one pool that the gateway gets, because its messages have a size limit.
If the workers have sent more different ones, the pool's signature counts as unknown."""


class RemoteDescriptions:
    """The descriptions of each slot's latest worker. They outlast the worker, so that a request is
    read in the same way while the worker restarts."""

    def __init__(self) -> None:
        self._by_slot: dict[str, str] = {}

    def record(self, slot: str, descriptions: str) -> None:
        self._by_slot[slot] = descriptions

    def of(self, pool: PoolConfig) -> list[str]:
        """Return the different descriptions in a pool. An empty one stands for none."""
        slots = pool.endpoint_slots
        found = {text: None for slot, text in self._by_slot.items() if slot in slots}
        return [*found] if len(found) <= VERSIONS_MAX else [""]
