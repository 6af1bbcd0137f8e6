"""Compute the limit of an attempt: the instant at which its worker is killed.

An attempt's limit comes ``try_timeout`` after its start, whether or not a client still waits. If
the user has not set that option, the attempt may also use all of a longer timeout that its call
names. A function's own ``@task(try_timeout=…)`` is an upper bound.

No other code computes the limit. ``outcomes/timeouts.py`` acts on it.
"""

from dataclasses import dataclass, replace
from math import inf

from balancer.protocol.default_limits import Limits
from balancer.router.core.events import RequestArrived


@dataclass(slots=True)
class AttemptLimits:
    """The settings and request options from which the limit of one attempt is computed. The
    settings are fixed when the attempt starts, so a reload of the configuration does not affect the
    attempt."""

    configured: Limits
    """The limits of the worker's pool when the attempt started."""
    started_at: float
    deadline: float
    """The instant at which the request's total time is over. For a batch, the latest deadline of
    its requests."""
    timeout_s: float
    """The total time of the request, for all its waits and attempts together."""
    own_try_timeout_s: float | None = None
    """The ``try_timeout`` that the client has given for this request, or None."""
    task_timeout_s: float = inf
    """The ``@task(try_timeout=…)`` of the function that runs the request, or infinity."""
    named_timeout_s: float = 0.0
    """The timeout that the client has named, or 0. For a batch, the longest such timeout."""
    is_next_chunk: bool = False
    """True if the attempt continues or closes a streamed result, which only its worker can do."""
    may_be_silent: bool = False
    """True if the attempt asks a lane for the next chunk of a stream that waits for events. Such a
    stream may send nothing for a long time, although it does not hang."""
    limit_delay_s: float = 0.0
    """By how much a default limit is postponed. While the handler waits for a call to its own
    cluster, this is infinite. When the call ends, this becomes the time since the attempt's start,
    so that the limit starts again (``scheduling/view_clock.py``)."""

    @property
    def has_default_limit(self) -> bool:
        """Return True if neither the pool nor the call has set ``try_timeout``."""
        return self.configured.has_default_limit and self.own_try_timeout_s is None

    def exceeds_task_limit(self, now: float) -> bool:
        return now >= self.started_at + self.task_timeout_s


def own_try_timeout_s(request: RequestArrived, limits: Limits) -> float | None:
    """Return the request's own ``try_timeout``, if it has one that counts under these limits."""
    own_s = request.try_timeout_s
    if not own_s or (request.only_lengthens and own_s <= limits.try_timeout_s):
        return None
    return own_s


def limit_at(attempt: AttemptLimits) -> float:
    """Return the limit of an attempt, which may come after its request's deadline."""
    # This runs for every attempt, and a comparison saves 0.1 µs over min() or max().
    limit_s = attempt.configured.try_timeout_s
    longest_s = attempt.timeout_s if attempt.timeout_s > limit_s else limit_s
    if attempt.may_be_silent:
        limit_s = longest_s
    elif attempt.own_try_timeout_s is not None:
        limit_s = attempt.own_try_timeout_s
    elif attempt.configured.has_default_limit:
        limit_s += attempt.limit_delay_s
        limit_s = limit_s if limit_s > attempt.named_timeout_s else attempt.named_timeout_s
    limit_s = limit_s if limit_s < longest_s else longest_s
    task_s = attempt.task_timeout_s
    return attempt.started_at + (limit_s if limit_s < task_s else task_s)


def times_out_at(attempt: AttemptLimits) -> float:
    """Return when an attempt times out: at its limit, or at an earlier deadline of its request."""
    at = limit_at(attempt)
    return at if at < attempt.deadline else attempt.deadline


def limits_of_closing(limits: Limits, last_step: AttemptLimits, now: float) -> AttemptLimits:
    """Return the time limits for a worker that is told to close its stream. A generator that runs
    ahead may be in a step, so it gets the time of a step if that is longer than ``try_timeout``."""
    step = replace(last_step, started_at=0.0, may_be_silent=False, limit_delay_s=0.0)
    step_s = limit_at(step)
    longer_s = step_s if step_s > limits.try_timeout_s else None
    timeout_s = longer_s or limits.try_timeout_s
    return AttemptLimits(limits, now, now + timeout_s, timeout_s, longer_s, is_next_chunk=True)
