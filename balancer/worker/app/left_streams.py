"""Close the generators of ASGI streams whose clients have left.

When a client disconnects, the web framework cancels the task that streams the response. If the
body's generator is paused at a ``yield`` at that moment, it stays suspended, in a reference cycle.
The generator keeps its locks and files until a garbage collection, so the worker runs one.

The cancellation misses the generator in this way if the generator reaches no ``await`` within
GRACE_S or GRACE_PARTS (``asgi_call.py``) after the disconnect. It also misses a generator behind
Starlette's ``BaseHTTPMiddleware``.
"""

import asyncio
import gc
from time import monotonic, thread_time

PAUSE_PER_COLLECTION = 19
"""The shortest pause after a garbage collection, as a multiple of the CPU time that the collection
took. With 19, collections take at most 5 % of the worker's time."""


class Collector:
    _is_scheduled = False
    _next_at = 0.0

    def schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_later(self._next_at - monotonic(), self._collect)

    def _collect(self) -> None:
        self._is_scheduled, before_s = False, thread_time()
        gc.collect()
        self._next_at = monotonic() + (thread_time() - before_s) * PAUSE_PER_COLLECTION
