"""The warning of a client whose calls wait, because no cluster answers at its addresses."""

import math
from collections.abc import Sequence
lazy import logging

from balancer.client.error_replies import why_unreachable

QUIET_S = 3.0
"""How long calls wait for a cluster before the client says so. A balancer that is restarted is back
sooner."""
GAP_S = 2.0
"""After this long without a report, the wait has ended, and the next report begins a new one. A
connection reports several times a second."""


class MissingCluster:
    """Logs one warning in a client's life, when calls have found no cluster for QUIET_S."""

    def __init__(self, addresses: Sequence[str]) -> None:
        self._addresses = addresses
        self.should_warn = False
        """Set by a client that has no other way to tell its user, and cleared by the warning."""
        self._since = self._reported_at = -math.inf

    def report(self, now: float, shortage: Exception | None) -> None:
        """Record that a call waits while no balancer is connected."""
        if now > self._reported_at + GAP_S:
            self._since = now
        self._reported_at = now
        # Without free file descriptors, the import would fail. The call's error names a shortage.
        if self.should_warn and not shortage and now >= self._since + QUIET_S:
            self.should_warn = False
            why = why_unreachable(self._addresses, {}, None)
            logging.getLogger("balancer.client").warning("%s Calls wait until their timeout.", why)
