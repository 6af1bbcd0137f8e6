"""The record of the harm that a request may have done to workers.

A request with enough evidence against it is a suspect, and ``containment.py`` keeps it from taking
its pool down. In a process with lanes, one request can take the others down with it.
"""

from dataclasses import dataclass

SUSPECT_FROM = 2
"""A request is a suspect after one crash, or once this many of its workers were killed. One kill is
not enough, or every kill from outside would delay the innocent requests of the killed worker."""


@dataclass(frozen=True, slots=True)
class Suspicion:
    """The deaths and hangs of the workers that have run one request. The loss of a worker's host is
    not recorded here. The failure of a whole batch is only if it was a crash."""

    deaths: int = 0
    """How many workers have died while they ran the request, even if they also ran other requests
    in other lanes. The number is set back to 1 if another request turns out to be the cause."""
    has_crashed: bool = False
    """True if a worker has ended by itself, or at its memory limit, while it had the request, even
    in a batch or among other lanes."""
    has_hung: bool = False
    """True if an attempt of the request has timed out, and no other request can be the cause."""
    may_have_blocked: bool = False
    """True if an attempt of the request has timed out while its worker's event loop was blocked,
    and no other request is known to have blocked the loop."""
    strikes: int = 0
    """How many workers have died or hung while they ran only this request. When this reaches
    ``Limits.strikes``, the request is refused."""

    @property
    def is_suspect(self) -> bool:
        return self.has_crashed or self.has_hung or self.endangers_neighbours

    @property
    def is_restricted(self) -> bool:
        """Return True if the rules of ``containment.py`` apply to the request."""
        return self.deaths > 0 or self.is_suspect

    @property
    def endangers_neighbours(self) -> bool:
        """Return True if the request may crash or block a process with lanes, which would also harm
        the other requests in that process."""
        return self.deaths >= SUSPECT_FROM or self.may_have_blocked

    @property
    def is_proven(self) -> bool:
        """Return True if the request is known to have killed, hung or blocked a whole process."""
        return self.strikes > 0 or (self.has_hung and self.may_have_blocked)


NO_SUSPICION = Suspicion()
"""Most requests never fail, so they share this record."""
