"""Keep the details of a request that logs and traces still need after it has been answered."""

from collections.abc import Mapping
from typing import Any

from balancer.protocol.wire.encoding import Blob
from balancer.protocol.wire.http_messages import METHOD_AND_PATH_BYTES, method_and_path_of
from balancer.protocol.wire.request_names import suffix_for

ENDED_KEPT = 4096
"""For how many of the latest requests the details are kept, even if the requests have ended. The
stored traces of successful requests look up their details here, so this number must be larger than
the number of those traces (``TRACES_MAX`` in ``reports/traces.py``)."""


class RecentRequests:
    """Keeps two details of open and recently ended requests: the id that the caller has given the
    request, and the first bytes of its payload, which hold the method and path of an HTTP request.
    A request is stored only if it has such an id or asks for a streamed result. Every request to a
    web application asks for a streamed result."""

    def __init__(self, open_requests: Mapping[Any, object]) -> None:
        self._open_requests = open_requests
        self._kept: dict[int, tuple[str, bytes]] = {}

    def keep(self, request: int, caller_id: str | None, payload: Blob) -> None:
        start = payload if isinstance(payload, bytes) else payload.buffer
        suffix = suffix_for(caller_id) if caller_id else ""
        self._kept[request] = suffix, bytes(start[:METHOD_AND_PATH_BYTES])
        if len(self._kept) > 2 * ENDED_KEPT + len(self._open_requests):
            for old in [*self._kept][:-ENDED_KEPT]:
                if old not in self._open_requests:
                    del self._kept[old]

    def name_suffix(self, request: int) -> str:
        """Return the part of a request's name that comes from its caller's id, such as
        ``@order-4711``. Return an empty text if the caller gave no id, or if the request's details
        are not kept any more."""
        return self._kept[request][0] if request in self._kept else ""

    def method_and_path(self, request: int) -> str:
        """Return a text like ``GET /items`` for a request to a web application, or else ""."""
        return method_and_path_of(self._kept[request][1]) if request in self._kept else ""
