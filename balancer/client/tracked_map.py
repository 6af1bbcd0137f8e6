"""Run a client's ``map`` with ``journal`` or ``progress``.

Each request has a future, so that its result is recorded even while the map's reader is busy.
"""

from collections.abc import Callable, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass
from typing import Any

from balancer.client.call import PackedRequest
from balancer.client.map_plan import MapPlan
from balancer.client.submitted_calls import CallFuture
from balancer.maps.map_results import Arguments, MapResults, as_given
from balancer.maps.tracker import Tracker
from balancer.maps.tracking import Tracking


@dataclass
class TrackedMap:
    plan: MapPlan
    submit: Callable[[PackedRequest], CallFuture]
    _input_error: Exception | None = None

    def results(self, tracking: Tracking, payloads: Iterator[Any]) -> Iterator[Any]:
        """Yield what ``Client.map`` yields."""
        plan = self.plan
        tracker = Tracker(tracking, self._start, self._read, self._shown)
        flow = MapResults(None, None, plan.buffered_max, plan.returns_exceptions)
        results = tracker.run(flow, self._items(payloads), plan.chunksize, plan.is_ordered)
        if plan.is_ordered:
            yield from results
        else:
            yield from ((plan.as_given(payload), result) for payload, result in results)
        if self._input_error is not None:
            raise self._input_error

    def _items(self, payloads: Iterator[Any]) -> Iterator[Arguments]:
        # A generator may change a payload that it has yielded before the chunk is complete.
        is_copied = self.plan.chunksize > 1 and not self.plan.is_fixed(payloads)
        try:
            yield from zip(map(deepcopy, payloads) if is_copied else payloads)
        except Exception as error:
            self._input_error = error

    def _start(self, inputs: Sequence[Arguments]) -> CallFuture:
        try:
            request = self.plan.request_for([payload for (payload,) in inputs])
        except (TypeError, ValueError, OverflowError) as error:
            failed = CallFuture()
            failed.set_exception(error)
            return failed
        return self.submit(request)

    def _read(self, call: CallFuture, count: int) -> list[Any]:
        return call.result() if call.reply is None else self.plan.results_in(call.reply, count)

    def _shown(self, arguments: Arguments) -> Any:
        given = self.plan.as_given(arguments[0])
        return as_given(given) if self.plan.has_exact_calls else given
