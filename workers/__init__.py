"""Example workers, and the names that a handler may import.

- ``demo.py`` has the demo's three handlers, and others that echo, sleep, crash or hang.
- ``plain_rep.py`` is a whole worker that needs only pyzmq and msgpack.
- ``python -m workers`` serves one handler without a cluster.

The loop in which a worker calls its handler is in ``balancer/worker/request_loop.py``. The loop of
the router, which sends the requests to the workers, is in ``balancer/server/loop.py``.

A handler may import ``BadRequest``, ``Decline``, ``Retry``, and ``current()`` for its request.
"""

from balancer.errors.handler import BadRequest, Decline, Retry
from balancer.worker.current_request import Current, current

__all__ = ["BadRequest", "Current", "Decline", "Retry", "current"]
