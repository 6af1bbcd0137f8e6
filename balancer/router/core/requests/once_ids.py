"""Remember the ids of at-most-once requests (``once=True``), so that none is accepted twice."""

from collections import OrderedDict
from collections.abc import Iterable

from balancer.protocol.vocabulary import RequestId
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import RequestArrived
from balancer.router.core.requests.request_lifecycle import Request


class OnceIds:
    """The ids of recent at-most-once requests that are open or may have run, to refuse duplicates.

    The launcher, which restarts the balancer process if it dies, keeps a copy of these ids for the
    next balancer process. The launcher is not told when an id is forgotten here. At worst, the next
    balancer process therefore refuses a request that this process would have accepted.
    """

    def __init__(self, core: CoreState) -> None:
        self._core = core
        self._ids: OrderedDict[bytes | str, RequestId | None] = OrderedDict()
        """Maps each id that a client has given to the balancer's own number for that request,
        oldest first. The number is None for a request of an earlier balancer process, whose id
        ``forget`` never removes."""

    def learn(self, names: Iterable[bytes | str]) -> None:
        """Add the ids of requests that may have run before the balancer restarted."""
        for name in names:
            self._store(name, None)

    def has(self, event: RequestArrived) -> bool:
        """Return True if the request is marked ``once``, and a request with the same id was
        accepted before, for example over another connection."""
        return event.once and event.id is not None and event.id in self._ids

    def add(self, request: Request) -> None:
        if request.arrival.once and request.arrival.id is not None:
            self._store(request.arrival.id, request.id)

    def _store(self, name: bytes | str, request: RequestId | None) -> None:
        self._ids[name] = request
        if len(self._ids) > self._core.limits.once_ids_limit:
            self._ids.popitem(last=False)  # a plain dict would scan all its removed entries

    def forget(self, request: Request) -> None:
        """Remove the id of a request that is over and did not run, so that it can be sent again."""
        # The stored id may belong to another request, and must then stay. That happens if this
        # request is not marked ``once``, or if its entry was dropped for lack of room and the id
        # was used again.
        id = request.arrival.id
        if id is not None and self._ids.get(id) == request.id:
            del self._ids[id]
