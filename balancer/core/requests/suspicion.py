"""The record of the harm that a request may have done to workers.

``scheduling/suspects.py`` has the rule that follows from it.
"""

from dataclasses import dataclass

SUSPECT_FROM = 2
"""After so many deaths a request is a suspect. After one it is not, or any kill would delay the
requests of that worker."""


@dataclass(frozen=True, slots=True)
class Suspicion:
    """What happened to the workers of one request. A batch or a lost host counts for nothing."""

    deaths: int = 0
    """How many of its workers have died, also together with requests in other lanes."""
    has_hung: bool = False
    """True if it has timed out, and no other request can be the cause."""
    may_have_blocked: bool = False
    """True if it has timed out in a blocked event loop, and no other request is known to block."""
    strikes: int = 0
    """How many workers it has certainly killed or hung. At ``Limits.strikes`` it is refused."""

    @property
    def is_suspect(self) -> bool:
        return self.has_hung or self.endangers_neighbours

    @property
    def endangers_neighbours(self) -> bool:
        """Return True if the request may take a whole process with lanes down."""
        return self.deaths >= SUSPECT_FROM or self.may_have_blocked

    @property
    def is_proven(self) -> bool:
        """Return True if the request is known to have cost a process."""
        return self.strikes > 0 or (self.has_hung and self.may_have_blocked)


NO_SUSPICION = Suspicion()
"""Most requests never fail, so they share this record."""
