"""The exceptions by which a handler says what the balancer is to do with its request."""

from typing import Any

RETRY_AFTER_MAX_S = 86400


class Decline(Exception):
    """Raise this in a handler to leave the request to another worker.

    The balancer then sends the request to the next worker. If every worker declines the request,
    the client gets an ``Unavailable`` error. Raise ``Decline`` before you do any work for the
    request.
    """


class BadRequest(Exception):
    """Raise this in a handler if the request is invalid: ``raise BadRequest("size is missing")``.

    The client gets the exception's message at once, and no other worker gets the request. In a
    Python client, the call raises ``balancer.errors.BadRequest``, which is a subclass of this
    class. Raise ``BadRequest`` before you do any work for the request.
    """

    # The name is private, because a user's subclass may have a ``status`` with another meaning.
    _failover_http_status = 400

    def __init__(self, *args: object, status: int = 400, **others: Any) -> None:
        """``status`` is the status code for HTTP clients, from 400 to 499. All other clients always
        get the status 400."""
        if not isinstance(status, int) or not 400 <= status <= 499:
            raise ValueError(f"status must be a whole number from 400 to 499, not {status!r}")
        super().__init__(*args, **others)
        if status != 400:
            self._failover_http_status = int(status)


def http_status_of(error: BaseException) -> int:
    """Return the ``status`` with which a ``BadRequest`` was made."""
    return getattr(error, "_failover_http_status", 400)


class Retry(Exception):
    """Raise this in a handler if it cannot do its work now but may be able to soon, for example
    because a lock is taken or a service is down for a moment.

    The balancer then runs the request again a little later, and the worker serves other requests
    meanwhile. If the call's timeout leaves no time for another attempt, or the call has
    ``once=True``, the client gets an ``Unavailable`` error that includes ``text``.
    """

    after = 0.0

    def __init__(self, text: str = "", after: float = 0.0) -> None:
        """``after`` is the number of seconds until the next attempt. If you leave it at 0, the
        delay is 0.1 seconds at first, and doubles with each further ``Retry`` for the same request,
        up to 5 seconds."""
        if not 0 <= after <= RETRY_AFTER_MAX_S:
            raise ValueError(
                f"the argument 'after' must be a number of seconds from 0 to {RETRY_AFTER_MAX_S}"
            )
        super().__init__(text)
        self.after = after
