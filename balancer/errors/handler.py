"""The exceptions by which a handler says what the balancer is to do with its request."""

from typing import Any

RETRY_AFTER_MAX_S = 86400


class Decline(Exception):
    """Raise this in a handler to say that it does not handle this request.

    The balancer then sends the request to another worker. If every worker declines it, the client
    gets an ``Unavailable`` error. Raise it before you do any work for the request.
    """


class BadRequest(Exception):
    """Raise this in a handler if the request is wrong: ``raise BadRequest("size is missing")``.
    ``status``, from 400 to 499, is what an HTTP client gets.

    The client gets this text at once, with status 400. No other worker gets the request. In a
    Python client the call raises ``balancer.errors.BadRequest``, which is a subclass of this. Raise
    it before you do any work for the request.
    """

    # The name is private, because a user's subclass may have a ``status`` with another meaning.
    _failover_http_status = 400

    def __init__(self, *args: object, status: int = 400, **others: Any) -> None:
        """``status`` is what an HTTP client gets, from 400 to 499. Other clients always get 400."""
        if not isinstance(status, int) or not 400 <= status <= 499:
            raise ValueError(f"status must be a whole number from 400 to 499, not {status!r}")
        super().__init__(*args, **others)
        if status != 400:
            self._failover_http_status = int(status)


def http_status_of(error: BaseException) -> int:
    """Return the ``status`` with which a ``BadRequest`` was made."""
    return getattr(error, "_failover_http_status", 400)


class Retry(Exception):
    """Raise this in a handler if it cannot do its work now, but may soon: a lock is taken, or a
    service is down for a moment.

    The balancer then asks again a little later, within the time of the call. Meanwhile the worker
    serves other requests. If the time is over, the client gets an ``Unavailable`` error with this
    text.
    """

    after = 0.0

    def __init__(self, text: str = "", after: float = 0.0) -> None:
        """``after`` is the number of seconds until the next attempt. By default that is 0.1, and
        then twice as long each time, up to 5 seconds."""
        if not 0 <= after <= RETRY_AFTER_MAX_S:
            raise ValueError(f"after must be a number of seconds from 0 to {RETRY_AFTER_MAX_S}")
        super().__init__(text)
        self.after = after
