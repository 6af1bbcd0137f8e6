"""The clients of a simulated world. They send bursts of requests with random options, and leave."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from balancer.protocol.vocabulary import ClientId, RequestId
from balancer.router.core.events import ClientGone, RequestArrived, RequestUnreadable
from tests.faults.simulation.worlds.scenario import ROUTES, Fault, Scenario
from tests.faults.simulation.worlds.world import World

_BURSTS_MAX = 30
_OVERLOAD_REQUESTS = 60
_PROOF_REQUESTS = 90
"""The most requests of the steady load that lets the core prove that a worker is failing."""
KEYS = ("ann", "bob", "eve", "")
_PROBES = 4
_PROBE_TIMEOUT_S = 1000.0
_PROBE_TRY_TIMEOUT_S = 2.5
"""Without a ``try_timeout`` of its own, a probe could spend its whole timeout in a worker that
hangs."""

Letter = Callable[[RequestId, ClientId], RequestArrived | RequestUnreadable]
"""Makes the event of a request, given its number and its client."""


@dataclass(frozen=True, slots=True)
class Probe:
    """A request that is sent after the last new fault. It must be answered if a worker can serve
    it."""

    request: RequestId
    sent_at: float


class Clients:
    """All clients of a world. The tape decides what they send and when, often several requests at
    the same instant."""

    def __init__(self, world: World, scenario: Scenario) -> None:
        self._world = world
        self._scenario = scenario
        self._track = world.track("clients")
        self._names = [ClientId(b"client-%d" % n) for n in range(scenario.clients)]
        self.sent = 0
        self.probes: list[Probe] = []

    def start(self) -> None:
        world, track, period_s = self._world, self._track, self._scenario.period_s
        world.faults[Fault.DEFAULT_DEADLINE] += self._scenario.limits.has_default_deadline
        world.faults[Fault.DEFAULT_TIMES] += Fault.DEFAULT_TIMES in self._scenario.faults
        for _ in track.repeat(1, _BURSTS_MAX):
            delay_s = track.duration_s(0.0, period_s)
            client, size = track.choice(self._names), track.choice(self._scenario.bursts)
            self._world.faults[Fault.LARGE_BURST] += size > 8
            letters = [self._letter() for _ in track.repeat(1, size)]
            world.later(delay_s, partial(self._send, client, letters))
            if self._is_drawn(Fault.RESENT, 0.3):
                # The client sends the same requests again, perhaps on a new connection.
                another = client if track.chance(0.5) else track.choice(self._names)
                delay_s += track.duration_s(0.0, 3.0)
                world.later(delay_s, partial(self._send, another, letters))
        if Fault.OVERLOAD in self._scenario.faults:
            self._world.faults[Fault.OVERLOAD] += 1
            self._send_steadily(_OVERLOAD_REQUESTS, timeout_s=track.choice((1.0, 2.0, 4.0)))
        if Fault.FAILING in self._scenario.faults:
            self._send_steadily(_PROOF_REQUESTS, timeout_s=None)
        if Fault.CLIENT_GONE in self._scenario.faults:
            for _ in track.repeat(0, 5):
                client = track.choice(self._names)
                world.later(track.duration_s(0.0, period_s), partial(self._leave, client))

    def _send_steadily(self, count: int, timeout_s: float | None) -> None:
        """Send ordinary requests at equal intervals, as long as faults begin."""
        route = ROUTES[0] if self._scenario.settings else None
        letter = partial(RequestArrived, timeout_s=timeout_s, route=route)
        for number in self._track.repeat(count // 2, count):
            send = partial(self._send, self._track.choice(self._names), [letter])
            self._world.later(self._scenario.period_s * number / count, send)

    def probe(self, gap_s: float) -> None:
        """Schedule the probes, ``gap_s`` apart. Each has a very long timeout."""
        for number in range(_PROBES):
            self._world.later(number * gap_s, self._send_probe)

    def _send_probe(self) -> None:
        self.sent += 1
        while self.sent % 7 == 0:  # every seventh request is poison in some worlds
            self.sent += 1
        request, client = RequestId(self.sent), ClientId(b"probe-%d" % self.sent)
        self.probes.append(Probe(request, self._world.now))
        self._world.mail.append(
            RequestArrived(
                request, client, 0, timeout_s=_PROBE_TIMEOUT_S, try_timeout_s=_PROBE_TRY_TIMEOUT_S
            )
        )

    def _send(self, client: ClientId, letters: list[Letter]) -> None:
        for letter in letters:
            self.sent += 1
            arrived = letter(RequestId(self.sent), client)
            # Every second client is a proxy, which can only lengthen the limit of an attempt.
            if isinstance(arrived, RequestArrived) and client in self._names[1::2]:
                arrived = replace(
                    arrived, sender=b"other" if self.sent % 4 else b"one", only_lengthens=True
                )
            if isinstance(arrived, RequestArrived) and self._is_exclusive():
                arrived = replace(arrived, exclusive=True)
            self._world.mail.append(arrived)

    def _is_exclusive(self) -> bool:
        """Whether the next request is exclusive, as two of three are in a world with that fault.
        This draws no random number, so that all other draws stay the same."""
        is_exclusive = Fault.EXCLUSIVE in self._scenario.faults and self.sent % 3 > 0
        self._world.faults[Fault.EXCLUSIVE] += is_exclusive
        return is_exclusive

    def _letter(self) -> Letter:
        track = self._track
        if self._is_drawn(Fault.UNREADABLE, 0.05):
            return partial(RequestUnreadable, error="nonsense")
        timeout_s = try_timeout_s = None
        if self._is_drawn(Fault.OWN_TIMEOUT, 0.3):
            timeout_s = track.duration_s(0.0, 15.0)
            if track.chance(0.5):
                try_timeout_s = track.duration_s(0.0, 2.0)
        return partial(
            RequestArrived,
            size_bytes=self._size_bytes(),
            timeout_s=timeout_s,
            try_timeout_s=try_timeout_s,
            once=self._is_drawn(Fault.ONCE, 0.3),
            id=b"name-%d" % track.below(9) if self._is_drawn(Fault.NAMED, 0.7) else None,
            priority=track.choice((1, 0, 2)) if self._is_drawn(Fault.PRIORITY, 0.5) else 1,
            route=track.choice((*ROUTES, None)) if self._scenario.settings else None,
            key=track.choice(KEYS) if self._is_drawn(Fault.KEY, 0.5) else None,
        )

    def _size_bytes(self) -> int:
        if self._is_drawn(Fault.TOO_LARGE, 0.05):
            return self._scenario.limits.max_body_bytes + 1
        return self._track.choice((0, 1, 50, 100))

    def _is_drawn(self, fault: Fault, probability: float) -> bool:
        if fault not in self._scenario.faults or not self._track.chance(probability):
            return False
        self._world.faults[fault] += 1
        return True

    def _leave(self, client: ClientId) -> None:
        """Disconnect the client. It may not have sent anything yet, and may send again later."""
        self._world.faults[Fault.CLIENT_GONE] += 1
        self._world.mail.append(ClientGone(client))
