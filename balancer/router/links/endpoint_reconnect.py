"""Connect to workers that the launcher does not start, and reconnect with backoff.

Connecting takes three steps: resolve the host name, examine the worker with a short test connection
(the *diagnosis*), and open the link.

If the worker has a key, the balancer tries to reconnect at least every 2.5 s. It resolves the host
name each time.
"""

import random
import selectors
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from time import monotonic

from balancer.protocol.net.log_throttle import LogThrottle
from balancer.protocol.vocabulary import WorkerId
from balancer.protocol.wire.zmtp.kill_order import new_token
from balancer.protocol.wire.zmtp.worker_handshake import CURRENT, Capabilities, examine
from balancer.router.core import events as ev
from balancer.router.links.host_names import HostNames
from balancer.router.links.keyed_link import KeySettings
from balancer.router.links.loss_causes import LossCause
from balancer.router.links.worker_diagnosis import Diagnosis
from balancer.router.links.worker_socket import Target

REDIAL_FIRST_S = 0.05
REDIAL_MAX_S = 5.0
REDIAL_WITH_KEY_MAX_S = 1.25
_FAILURES_COUNTED_MAX = 16


@dataclass(slots=True)
class Endpoint:
    """The configured address of one worker, and the state of the attempts to connect to it."""

    slot: str
    address: str
    probe: bool
    """True if even a worker of the user's own must answer a ping before it gets requests."""
    follows_another: bool
    """True if this address has replaced another address of the same slot. The worker at the old
    address keeps serving until this one is ready."""
    failures: int = 0
    """How often connecting has failed, or the link has closed, since the worker was last ready.
    Each failure doubles the pause before the next connection, up to a limit."""
    worker: WorkerId | None = None
    """The id that the worker got for the latest connection. Each connection has a new id."""
    diagnosis: Diagnosis[Capabilities] | None = None
    """The latest test connection to the address. Such a test comes before each link is opened."""
    problem: str = ""
    """Why the latest connection failed or ended; empty once the worker is ready."""
    throttle: LogThrottle = field(default_factory=LogThrottle)
    """Keeps the same problem from being logged more than once a minute. It is reset when the worker
    becomes ready."""
    numeric_address: str = ""
    """The address of the latest connection, with an IP address in place of a host name."""
    failed_diagnoses: int = 0
    """How many test connections have failed. If the host name has several IP addresses, this number
    selects one, so that each failure moves on to the next address."""
    capabilities: Capabilities = CURRENT
    untried_secrets: list[bytes] = field(default_factory=list)
    """The secrets of the key file that are left to try if the worker refuses the current one."""


class Endpoints:
    """Keeps each configured worker address connected, with backoff after failures. ``dial`` opens a
    connection, and ``is_linked`` returns True if an address has one. ``emit`` gets a WorkerLost
    event whenever no usable worker is found at an address."""

    def __init__(
        self,
        dial: Callable[[Target], None],
        is_linked: Callable[[str], bool],
        selector: selectors.BaseSelector,
        emit: Callable[[ev.Event], None],
        after: Callable[[float, Callable[[], None]], None],
    ) -> None:
        self._dial = dial
        self._is_linked = is_linked
        self._selector = selector
        self._emit = emit
        self._after = after
        self._endpoints: dict[str, Endpoint] = {}
        self._dials = count(1)
        self._host_names = HostNames(after)
        self.key: KeySettings | None = None
        self.on_no_listener: Callable[[str], None] = lambda address: None
        """Called with a numeric address that has refused a connection."""

    def configure(self, key_path: str | None) -> None:
        """Encrypt tcp connections to workers if there is a key file. Call this before ``add``."""
        if self.key is None and key_path is not None:
            self.key = KeySettings(key_path)

    def add(self, slot: str, address: str, probe: bool) -> None:
        """Keep the worker named ``slot`` connected at this address. If it had another address, the
        old connection stays until the new one is ready."""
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
        """Stop reconnecting to the worker named ``slot``. An open connection stays until the worker
        has finished its requests."""
        diagnosis = self._endpoints.pop(slot).diagnosis
        if diagnosis is not None:
            diagnosis.close()

    def clear(self) -> None:
        for slot in list(self._endpoints):
            self.remove(slot)

    def problems(self) -> dict[str, str]:
        """Return, by worker name, why each worker with a known problem cannot be used."""
        return {slot: one.problem for slot, one in self._endpoints.items() if one.problem}

    def record_problem(self, loss: ev.WorkerLost) -> bool:
        """Record why a worker was lost. Return True if that should be logged: the cause is new, and
        was not logged within the last minute of this outage."""
        endpoint = self._endpoints.get(loss.worker.slot)
        if endpoint is None or endpoint.worker != loss.worker or endpoint.problem == loss.cause:
            return False
        if loss.undelivered and endpoint.problem:
            # When a request cannot be sent, the loss of its worker is reported a second time. Keep
            # the cause from the first report.
            return False
        endpoint.problem = loss.cause
        return endpoint.throttle.allows(loss.cause, monotonic())

    def on_ready(self, worker: WorkerId) -> None:
        if worker.slot in self._endpoints:
            self._endpoints[worker.slot].failures = 0
            self._endpoints[worker.slot].problem = ""
            self._endpoints[worker.slot].throttle = LogThrottle()

    def try_next_secret(self, worker: WorkerId) -> bool:
        """Connect again with the next secret of the key file, after a failed handshake. Return
        False if no secret is left."""
        endpoint = self._endpoints.get(worker.slot)
        if endpoint is None or endpoint.worker != worker or not endpoint.untried_secrets:
            return False
        self._connect(endpoint)
        return True

    def on_link_closed(self, worker: WorkerId) -> None:
        """Schedule a reconnect, with backoff, after a connection to a configured worker closed."""
        endpoint = self._endpoints.get(worker.slot)
        if endpoint is not None and endpoint.worker == worker:
            longest_s = REDIAL_MAX_S if self.key is None else REDIAL_WITH_KEY_MAX_S
            pause_s = min(longest_s, REDIAL_FIRST_S * 2**endpoint.failures)
            endpoint.failures = min(endpoint.failures + 1, _FAILURES_COUNTED_MAX)
            self._after(pause_s * random.uniform(0.8, 1.2), lambda: self._redial(endpoint))

    def _redial(self, endpoint: Endpoint) -> None:
        if self._is_wanted(endpoint):
            self._host_names.resolve(endpoint.address, partial(self._diagnose, endpoint))

    def _is_wanted(self, endpoint: Endpoint) -> bool:
        """Return True if this worker address has not been removed from the configuration."""
        return self._endpoints.get(endpoint.slot) is endpoint

    def _diagnose(self, endpoint: Endpoint, addresses: list[str]) -> None:
        if not self._is_wanted(endpoint):
            return
        if not addresses:
            self._fail(endpoint, LossCause.UNRESOLVED)
            return
        endpoint.numeric_address = addresses[endpoint.failed_diagnoses % len(addresses)]
        if self._is_linked(endpoint.numeric_address):
            # Another slot, which is being removed, is still connected to this address. Two links to
            # one worker could give it two requests at once, so try again later.
            self._after(REDIAL_FIRST_S, lambda: self._redial(endpoint))
            return
        key = self.key if endpoint.address.startswith("tcp://") else None
        on_result = partial(self._on_diagnosis, endpoint, key)
        endpoint.diagnosis = Diagnosis(
            self._selector, self._after, on_result, examine(key is not None)
        )
        endpoint.diagnosis.start(endpoint.numeric_address)

    def _on_diagnosis(
        self, endpoint: Endpoint, key: KeySettings | None, result: Capabilities | str
    ) -> None:
        if self._is_linked(endpoint.numeric_address):
            # Another slot has connected to this address during the test connection. Start again,
            # which waits until that link has closed.
            self._redial(endpoint)
            return
        if not isinstance(result, str) and result.cannot_start:
            result = LossCause.CANNOT_START
        if result is LossCause.NO_LISTENER:
            self.on_no_listener(endpoint.numeric_address)
        if isinstance(result, str):
            endpoint.failed_diagnoses += 1
            self._fail(endpoint, result)
            return
        endpoint.capabilities = result
        endpoint.untried_secrets = [] if key is None else [*key.read_secrets()]
        if key is None or endpoint.untried_secrets:
            self._connect(endpoint)
        else:
            self._fail(endpoint, key.problem)

    def _connect(self, endpoint: Endpoint) -> None:
        capabilities = endpoint.capabilities
        target = Target(
            self._new_worker(endpoint),
            endpoint.numeric_address,
            # Only the reply to a ping tells how many lanes a worker has.
            must_ping=endpoint.probe or capabilities.runs_this_package or capabilities.has_lanes,
            beside_older=endpoint.follows_another,
            capabilities=capabilities,
            # While the user rotates the encryption key, the key file has the old secret and then
            # the new one. Try the last secret of the file first, because a link that uses the new
            # secret stays open when the old one is removed.
            secret=endpoint.untried_secrets.pop() if endpoint.untried_secrets else None,
            configured_address=endpoint.address,
            kill_token=new_token() if capabilities.takes_kill_orders else b"",
            has_lanes=capabilities.has_lanes,
        )
        self._dial(target)

    def _fail(self, endpoint: Endpoint, cause: str) -> None:
        worker = self._new_worker(endpoint)
        self._emit(ev.WorkerLost(worker, cause))
        self.on_link_closed(worker)

    def _new_worker(self, endpoint: Endpoint) -> WorkerId:
        # All slots share one counter. So if a slot is removed and added again, its workers do not
        # get ids that were used before.
        endpoint.worker = WorkerId(endpoint.slot, next(self._dials))
        return endpoint.worker
