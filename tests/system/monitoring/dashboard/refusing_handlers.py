"""A function that refuses each request with the status that the request names."""

from balancer import BadRequest


def refuse(status):
    """A value that is no status makes ``BadRequest`` raise, which gives a 500."""
    raise BadRequest("no such picture", status=status)
