"""Check the timeout that a program gives to a client or an Executor."""

from balancer.text.printable_text import quoted

SECONDS_MAX = 1e9
"""The longest timeout: 31 years. A message has no room for the milliseconds of much longer ones."""


def checked_seconds(name: str, value: object) -> float:
    """Return the value of a timeout, at most SECONDS_MAX. Infinity means forever. Raise TypeError
    or ValueError if it is not a positive number of seconds."""
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise TypeError(f"{name} must be a number of seconds, not {quoted(value)}")
    if not value > 0:
        raise ValueError(f"{name} must be a positive number of seconds, not {value}")
    return min(value, SECONDS_MAX)
