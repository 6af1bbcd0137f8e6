"""Decide whether a handler may unwind before its worker is killed.

A run may unwind only if the kill ends each of its requests. Otherwise a ``finally`` block could
delete the input that the next run needs. And if a request has ended earlier, the block could delete
the result of a call that its client has made since.

Two kinds of process never unwind: a process with lanes, and a process that still runs a request
from before a restart of the balancer.
"""

from balancer.router.core.requests.request_lifecycle import Request


def is_last_run(request: Request) -> bool:
    """Return True if an open request, whose attempt has just failed, has no other attempt and will
    get none. An earlier run that could not be ended does not count."""
    return not request.runs.has_running_attempt and request.runs.refusal is not None
