"""Count the starts and stops in pools that grow and shrink on demand (``-w 0..8``), and log one
line for each burst of them.
"""

from collections import Counter
from dataclasses import dataclass
from time import monotonic

from balancer.launcher.context import LauncherContext
from balancer.protocol.control.log_events import LogEvent
from balancer.system.process.event_loop import ResettableTimer
from balancer.system.text.number_format import plural
from balancer.system.text.units import format_duration_s

QUIET_S = 1.0
"""A burst ends when the pool has kept its size for this long, or BURST_MAX_S after it began."""
BURST_MAX_S = 10.0


@dataclass(slots=True)
class _Burst:
    began_at: float
    timer: ResettableTimer
    workers_before: int
    workers: int = 0
    starts: int = 0
    stops: int = 0


class ScalingLog:
    """Logs how the pools with a range of workers grow and shrink."""

    def __init__(self, context: LauncherContext) -> None:
        self.starts: Counter[str] = Counter()
        """By pool: how many workers were started on demand."""
        self.stops: Counter[str] = Counter()
        """By pool: how many workers were stopped for idleness."""
        self._context = context
        self._bursts: dict[str, _Burst] = {}

    def record(self, pool: str, step: int, workers: int) -> None:
        """Record a start (``step`` is +1) or a stop (-1). ``workers`` is the pool's size
        afterwards.
        """
        now = monotonic()
        if pool not in self._bursts:
            self._bursts[pool] = _Burst(now, ResettableTimer(self._context.loop), workers - step)
        burst = self._bursts[pool]
        burst.workers = workers
        if step > 0:
            self.starts[pool] += 1
            burst.starts += 1
        else:
            self.stops[pool] += 1
            burst.stops += 1
        burst.timer.set(min(QUIET_S, burst.began_at + BURST_MAX_S - now), lambda: self._write(pool))

    def _write(self, pool: str) -> None:
        burst = self._bursts.pop(pool)
        idle = format_duration_s(self._context.config.limits.scale_down_after_s)
        changes = [f"{burst.starts} started on demand"] if burst.starts else []
        changes += [f"{burst.stops} stopped after {idle} without a request"] if burst.stops else []
        is_changed = burst.workers != burst.workers_before
        verb = f"went from {burst.workers_before} to" if is_changed else "is back at"
        self._context.console.write(
            "cluster",
            f"pool {pool} {verb} {plural(burst.workers, 'worker')}: {', '.join(changes)}",
            event=LogEvent.SCALED,
            pool=pool,
            workers=burst.workers,
        )
