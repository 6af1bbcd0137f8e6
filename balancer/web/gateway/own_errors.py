"""Count the error responses that the gateway produces itself, and report the counts to the launcher
for the metrics. The balancer cannot count these errors, because it never sees them."""

import asyncio
from collections import Counter

from balancer.web.access import WarningLog

REPORT_INTERVAL_S = 0.25
_unreported: Counter[str] = Counter()


def count(status: int) -> None:
    _unreported[str(status)] += 1


async def report(launcher: WarningLog) -> None:
    """Send the new counts to the launcher, until this task is cancelled."""
    while True:
        await asyncio.sleep(REPORT_INTERVAL_S)
        if _unreported and launcher.send({"op": "own_errors", "counts": _unreported}):
            _unreported.clear()
