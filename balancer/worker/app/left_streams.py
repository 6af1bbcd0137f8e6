"""Close the generators of ASGI streams whose clients have left.

A framework that cancels a stream between two parts leaves its generator suspended, in a reference
cycle. The generator keeps its locks and files until a garbage collection, so the worker runs one.
"""

import asyncio
import gc
from time import monotonic, thread_time

PAUSE_PER_COLLECTION = 19
"""The pause after a collection, as a multiple of its CPU time. So collections take at most 5 %."""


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
