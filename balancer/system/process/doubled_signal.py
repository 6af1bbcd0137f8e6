"""Notice a stop signal that may have been sent once, but has arrived twice.

That happens if a signal is sent to a whole process group, and a parent process in the group, such
as ``uv run``, also forwards its own copy. A second stop signal shortens the graceful shutdown, so
the user is warned with DOUBLED_ADVICE.
"""

import math

DOUBLED_WITHIN_S = 0.5
DOUBLED_ADVICE = (
    f"a second signal came within {DOUBLED_WITHIN_S:g} s, so open requests get less time to "
    "finish. If you sent only one, a parent process such as `uv run` may have forwarded a signal "
    "that the whole process group had already received: start the command directly, or under "
    "systemd set KillMode=mixed"
)


class DoubledSignal:
    """Compares the times of the first two stop signals of a process."""

    def __init__(self) -> None:
        self._signals = 0
        self._last_at = -math.inf

    def record(self, now: float) -> bool:
        """Count a signal. Return True if it is the second, and came right after the first."""
        self._signals += 1
        gap_s, self._last_at = now - self._last_at, now
        return self._signals == 2 and gap_s <= DOUBLED_WITHIN_S
