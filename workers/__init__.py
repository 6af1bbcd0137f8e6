"""What a handler may import: ``BadRequest``, ``Decline``, ``Retry``, and ``current()`` for its
request."""

from balancer.errors.handler import BadRequest, Decline, Retry
from balancer.worker.current_request import Current, current

__all__ = ["BadRequest", "Current", "Decline", "Retry", "current"]
