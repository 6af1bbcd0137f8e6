"""Limit how often a server logs the same problem, so that peers cannot flood its log."""

LOG_INTERVAL_S = 60.0
CAUSES_MAX = 16
"""Peers can provoke different texts, so the number of causes that are logged needs a limit, too."""


class LogThrottle:
    """A rate limit for log lines: each cause is allowed once a minute."""

    def __init__(self) -> None:
        self._logged_at: dict[str, float] = {}

    def allows(self, cause: str, now: float) -> bool:
        """Return True if this problem was not logged in the last minute, and count it as logged."""
        recent = {one: at for one, at in self._logged_at.items() if now < at + LOG_INTERVAL_S}
        if cause in recent or len(recent) >= CAUSES_MAX:
            return False
        self._logged_at = {**recent, cause: now}
        return True
