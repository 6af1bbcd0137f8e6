"""Format numbers, durations, sizes and plurals for people to read, rounded."""

from collections.abc import Callable

NOTHING = "·"
"""The sign that a table shows in place of a missing value."""


def plural(amount: int, one: str, many: str = "", write: Callable[[int], str] = str) -> str:
    """Return ``1 worker`` or ``3 workers``. ``many`` is for a plural that does not just add s."""
    return f"{write(amount)} {one if amount == 1 else many or one + 's'}"


def number(value: float) -> str:
    """Format a number with three significant digits, or from 100 on as a whole number: ``0.05``,
    ``12.3``, ``12,345``."""
    if value >= 100 or value == int(value):
        return f"{value:,.0f}"
    return f"{value:.3g}"


def count(value: float) -> str:
    """Format a whole number in at most six characters: ``12,345``, ``999k``, ``1.2M``."""
    for unit, factor in (("G", 1e9), ("M", 1e6), ("k", 1e3)):
        if abs(value) >= max(factor, 1e5):
            return f"{value / factor:.{1 if value < 10 * factor else 0}f}{unit}"
    return f"{value:,.0f}"


def rate(number_per_s: float) -> str:
    """Format a number per second: ``0.2/s``, ``1,234/s``."""
    return f"{number_per_s:.1f}/s" if 0 < number_per_s < 9.95 else f"{count(number_per_s)}/s"


def size(size_bytes: int) -> str:
    """Format a size with at most one decimal: ``512 B``, ``1.5 MiB``."""
    value, units = float(size_bytes), ["B", "KiB", "MiB", "GiB"]
    while value >= 1024 and len(units) > 1:
        value, units = value / 1024, units[1:]
    return f"{value:.1f}".removesuffix(".0") + f" {units[0]}"


def memory(size_bytes: int) -> str:
    """Format an amount of memory as one short word for a table: ``480MiB``, ``1.5GiB``."""
    mebibytes = size_bytes / (1 << 20)
    return f"{mebibytes:.0f}MiB" if mebibytes < 999.5 else f"{mebibytes / 1024:.1f}GiB"


# --- durations ----------------------------------------------------------------------------------


def duration(milliseconds: float) -> str:
    """Format a duration with three digits and its unit: ``850 µs``, ``12.3 ms``, ``1.20 s``."""
    if milliseconds < 0.9995:
        return f"{milliseconds * 1000:.0f} µs"
    value, unit = (milliseconds, "ms") if milliseconds < 999.5 else (milliseconds / 1000, "s")
    decimals = 2 if value < 9.995 else 1 if value < 99.95 else 0
    return f"{value:.{decimals}f} {unit}"


def log_duration(duration_s: float) -> str:
    """Format a duration for a log message: ``12.3 ms``, ``1.20 s``."""
    return f"{duration_s:.2f} s" if duration_s >= 1 else f"{round(duration_s * 1000, 1):g} ms"


def latency(duration_ms: float | None) -> str:
    """Format a duration for a narrow column: ``0.10ms``, ``12ms``, ``1.0s``; None as ``·``."""
    if duration_ms is None:
        return NOTHING
    if duration_ms >= 999.5:
        return age(duration_ms / 1000)
    decimals = 2 if duration_ms < 0.95 else 1 if duration_ms < 9.95 else 0
    return f"{duration_ms:.{decimals}f}ms"


def age(duration_s: float) -> str:
    """Format a duration from milliseconds to days: ``40ms``, ``1.5s``, ``1h 2m``."""
    if duration_s < 0.9995:
        return f"{duration_s * 1000:.0f}ms"
    return f"{duration_s:.1f}s" if duration_s < 9.95 else uptime(round(duration_s))


def uptime(duration_s: float) -> str:
    """Format whole seconds in the two largest units: ``59s``, ``1h 2m``, ``2d 7h``."""
    minutes, seconds = divmod(int(duration_s), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    if days:
        return f"{days}d {hours}h"
    if hours:
        return f"{hours}h {minutes}m"
    return f"{minutes}m {seconds}s" if minutes else f"{seconds}s"
