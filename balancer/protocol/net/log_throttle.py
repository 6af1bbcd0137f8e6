"""Limit how often a server logs the same problem, so that peers cannot flood its log."""

LOG_INTERVAL_S = 60.0
CAUSES_MAX = 16
"""The most different causes that are logged in one interval. Peers can provoke ever new error
texts, and each would otherwise get its own line."""


class LogThrottle:
    """A rate limit for log lines: each cause is allowed once a minute."""

    def __init__(self) -> None:
        self._logged_at: dict[str, float] = {}

    def allows(self, cause: str, now: float) -> bool:
        """Return True if this cause may be logged now, and record that it was. It may not if it was
        logged in the last minute, or if CAUSES_MAX others were."""
        recent = {one: at for one, at in self._logged_at.items() if now < at + LOG_INTERVAL_S}
        if cause in recent or len(recent) >= CAUSES_MAX:
            return False
        self._logged_at = {**recent, cause: now}
        return True
