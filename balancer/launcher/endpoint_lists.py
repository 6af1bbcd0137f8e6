"""The current worker addresses of each pool, which commands, DNS and Dask can change.

Each endpoint fills a slot of its pool, which gives the worker its name.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import chain, count

from balancer.config.addresses import is_dns_name
from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.config.value_types import WORKERS_MAX


class EndpointLists:
    """The worker addresses of all pools. An address keeps its slot number as long as it is
    listed.
    """

    def __init__(self) -> None:
        self.entries: dict[str, tuple[str, ...]] = {}
        """By pool: the list of endpoints as the user gave it, with tcp, ipc and ``dns://``
        entries.
        """
        self.found: dict[str, Sequence[str]] = {}
        """By ``dns://NAME``: the tcp addresses, without a port, that the latest successful look-up
        of this name has found.
        """
        self.placed: Mapping[str, Sequence[str]] = {}
        """By pool that runs on Dask: the worker's address for each slot, or "" while the slot has
        no ready worker.
        """
        self._config = Config()
        self._numbers: dict[str, dict[str, int]] = {}
        """By pool: the slot number of each address."""
        self._changing: set[str] = set()

    @property
    def dns_names(self) -> dict[str, list[int]]:
        """The ports with which each ``dns://NAME`` is listed. A name is looked up only once,
        however many ports it has.
        """
        ports: dict[str, list[int]] = {}
        for entry in filter(is_dns_name, chain(*self.entries.values())):
            name, _, port = entry.rpartition(":")
            ports.setdefault(name, []).append(int(port))
        return ports

    def configure(self, config: Config) -> None:
        """Apply the worker addresses of a new configuration.

        If a pool's configured list of endpoints is the same as in the previous configuration, the
        pool keeps its current addresses, which a user may have changed with a command.
        """
        before = _lists_of(self._config)
        after = _lists_of(config)
        self._config = config
        for name in before.keys() - after.keys():
            del self.entries[name], self._numbers[name]
        for pool in config.pools:
            if before.get(pool.name) != pool.endpoints:
                self.entries[pool.name] = pool.endpoints
                if pool.handler or pool.awaits_endpoints:
                    self._changing.add(pool.name)
                else:
                    self._changing.discard(pool.name)
                    self._numbers[pool.name] = dict(zip(pool.endpoints, count(1)))
        self._assign_slots()

    def set_entries(self, pool: str, entries: Sequence[str]) -> None:
        self.entries[pool] = tuple(entries)
        self._changing.add(pool)
        self._assign_slots()

    def set_found(self, dns_name: str, addresses: Sequence[str]) -> None:
        self.found[dns_name] = addresses
        self._assign_slots()

    def apply(self, pool: PoolConfig) -> PoolConfig:
        """Return the pool's configuration with its current worker addresses filled in."""
        if self._config.on is not None:
            addresses = (*self.placed.get(pool.name, ()), *[""] * pool.workers)
            names = pool.own_slots
            return replace(pool, endpoints=addresses[: len(names)], endpoint_names=names)
        if pool.name not in self._changing:
            return pool
        numbers = self._numbers[pool.name]
        ordered = tuple(sorted(numbers, key=numbers.__getitem__))
        names = tuple(pool.endpoint_name(numbers[address]) for address in ordered)
        return replace(pool, endpoints=ordered, endpoint_names=names)

    def _assign_slots(self) -> None:
        """Give each address of a pool a slot number. Leave out the addresses that another pool
        uses, and those that would exceed the cluster's limit of workers. The configuration's checks
        cannot catch these, because a DNS name may resolve to any addresses.
        """
        self.found = {name: self.found[name] for name in self.dns_names if name in self.found}
        fixed = [entries for name, entries in self.entries.items() if name not in self._changing]
        taken = {address for entries in fixed for address in entries}
        addresses_max = WORKERS_MAX - len(self._config.worker_slots())
        for name, entries in self.entries.items():
            if name in self._changing:
                free = [address for address in self._expand(entries) if address not in taken]
                addresses = free[: max(0, addresses_max - len(taken))]
                self._numbers[name] = _renumber(self._numbers.get(name, {}), addresses)
                taken.update(addresses)

    def _expand(self, entries: Iterable[str]) -> Iterable[str]:
        addresses: list[str] = []
        for entry in entries:
            name, _, port = entry.rpartition(":")
            found = [f"{host}:{port}" for host in self.found.get(name, ())]
            addresses += found if is_dns_name(entry) else [entry]
        return dict.fromkeys(addresses)


def _lists_of(config: Config) -> dict[str, tuple[str, ...]]:
    return {pool.name: pool.endpoints for pool in config.pools}


def _renumber(before: Mapping[str, int], addresses: Iterable[str]) -> dict[str, int]:
    # A new address must not get the number of an address that the same update removes. The balancer
    # would take the new worker for a replacement, and would keep sending requests to the removed
    # worker until the new one is ready.
    used = set(before.values())
    free = (number for number in count(1) if number not in used)
    return {address: before.get(address) or next(free) for address in addresses}
