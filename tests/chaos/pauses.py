"""The pauses in the load on a range. All clients read one clock, so they pause together."""

import time

PERIOD_S = 4.0
PAUSE_S = 1.5


def pause_left_s() -> float:
    """Return how long the present pause still lasts, or 0 between two pauses."""
    return max(0.0, PAUSE_S - time.monotonic() % PERIOD_S)
