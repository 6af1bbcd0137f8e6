"""Connect to workers that the launcher does not start, and reconnect whenever a link ends."""

import random
import selectors
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import count

from balancer.core.events import Event, WorkerId, WorkerLost
from balancer.server.worker_diagnosis import Diagnosis
from balancer.wire.worker_handshake import Capabilities

REDIAL_FIRST_S = 0.05
REDIAL_MAX_S = 5.0
_FAILURES_COUNTED_MAX = 16


@dataclass(slots=True)
class Endpoint:
    slot: str
    address: str
    probe: bool
    follows_another: bool
    """The slot had another address before."""
    failures: int = 0
    worker: WorkerId | None = None
    """The worker id of the latest link."""
    diagnosis: Diagnosis | None = None
    """The latest examination of the address. One precedes each link."""
    problem: str = ""
    """Why the latest connection failed or ended; empty once the worker is ready."""


class Endpoints:
    """The configured worker addresses. ``dial`` opens a link, and ``is_linked`` returns True if an
    address has one. ``emit`` gets a WorkerLost for each diagnosis that finds no usable worker."""

    def __init__(
        self,
        dial: Callable[[WorkerId, Endpoint, Capabilities], None],
        is_linked: Callable[[str], bool],
        selector: selectors.BaseSelector,
        emit: Callable[[Event], None],
        after: Callable[[float, Callable[[], None]], None],
    ) -> None:
        self._dial = dial
        self._is_linked = is_linked
        self._selector = selector
        self._emit = emit
        self._after = after
        self._endpoints: dict[str, Endpoint] = {}
        self._dials = count(1)

    def add(self, slot: str, address: str, probe: bool) -> None:
        """Keep a link to this address. If the slot had another address, the old link stays until
        the new one is ready."""
        older = self._endpoints.get(slot)
        if older is not None and older.address == address:
            older.probe = probe
            return
        if older is not None:
            self.remove(slot)
        endpoint = Endpoint(slot, address, probe, follows_another=older is not None)
        self._endpoints[slot] = endpoint
        self._redial(endpoint)

    def remove(self, slot: str) -> None:
        """Stop reconnecting. The current link stays until the core has released it."""
        diagnosis = self._endpoints.pop(slot).diagnosis
        if diagnosis is not None:
            diagnosis.close()

    def clear(self) -> None:
        for slot in list(self._endpoints):
            self.remove(slot)

    def problems(self) -> dict[str, str]:
        """Return by slot why its worker cannot be used, where that is known."""
        return {slot: one.problem for slot, one in self._endpoints.items() if one.problem}

    def record_problem(self, loss: WorkerLost) -> bool:
        """Keep the cause of the loss. Return True if it differs from the slot's previous one."""
        endpoint = self._endpoints.get(loss.worker.slot)
        if endpoint is None or endpoint.worker != loss.worker or endpoint.problem == loss.cause:
            return False
        endpoint.problem = loss.cause
        return True

    def on_ready(self, worker: WorkerId) -> None:
        if worker.slot in self._endpoints:
            self._endpoints[worker.slot].failures = 0
            self._endpoints[worker.slot].problem = ""

    def on_link_closed(self, worker: WorkerId) -> None:
        """Schedule a reconnect if the closed link belongs to a configured address."""
        endpoint = self._endpoints.get(worker.slot)
        if endpoint is not None and endpoint.worker == worker:
            pause_s = min(REDIAL_MAX_S, REDIAL_FIRST_S * 2**endpoint.failures)
            endpoint.failures = min(endpoint.failures + 1, _FAILURES_COUNTED_MAX)
            self._after(pause_s * random.uniform(0.8, 1.2), lambda: self._redial(endpoint))

    def _redial(self, endpoint: Endpoint) -> None:
        if self._endpoints.get(endpoint.slot) is not endpoint:
            return  # the slot was removed or has a new address
        if self._is_linked(endpoint.address):
            # The address is still linked under another slot that is being removed. Two links to one
            # worker could give it two requests at once, so try again later.
            self._after(REDIAL_FIRST_S, lambda: self._redial(endpoint))
            return
        on_result = partial(self._on_diagnosis, endpoint)
        endpoint.diagnosis = Diagnosis(self._selector, self._after, on_result)
        endpoint.diagnosis.start(endpoint.address)

    def _on_diagnosis(self, endpoint: Endpoint, result: Capabilities | str) -> None:
        if self._is_linked(endpoint.address):
            self._redial(endpoint)  # another slot has connected in the meantime
            return
        # Numbers are shared by all slots. A slot that is removed and added again thus gets new ids.
        worker = endpoint.worker = WorkerId(endpoint.slot, next(self._dials))
        if isinstance(result, str):
            self._emit(WorkerLost(worker, result))
            self.on_link_closed(worker)
        else:
            self._dial(worker, endpoint, result)
