"""Keep a call that its client has sent again from running beside its first run.

A resent call takes over the run with its id. If that run's answer is lost, the call waits for the
run's end. Nothing is killed for it, so the wait lasts at most until the run's own limit.

An answer is lost if the run is being killed or cancelled, if an earlier balancer has begun it, or
if the worker may have been told that its client has left.
"""

from collections import OrderedDict
from collections.abc import Callable, Container, Sequence

from balancer.protocol.pool_settings import APP_ROUTE
from balancer.router.core.actions import Forget
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import RequestArrived, RunsInherited
from balancer.router.core.pools.pool import Worker
from balancer.router.core.pools.worker_states import State
from balancer.router.core.requests.request_lifecycle import Phase, Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.requests.wait_log import WaitCause
from balancer.router.core.scheduling.attempts import Attempts
from balancer.router.core.scheduling.scheduler import Scheduler
from balancer.router.core.timer_events import ResentCallsDue
from balancer.router.core.timers import Timer

CHECK_INTERVAL_S = 0.1
"""How often the waiting calls are compared with the runs. A run can end in many ways, and with this
timer none of them has to know about resent calls."""
COUNTS_MAX = 16_384


class ResentCalls:
    """Accepts the calls that clients have sent again, and holds back those that must wait."""

    def __init__(
        self,
        core: CoreState,
        requests: Requests,
        attempts: Attempts,
        scheduler: Scheduler,
        end_streams: Callable[[Container[bytes], float], None],
    ) -> None:
        self._core = core
        self._requests = requests
        self._attempts = attempts
        self._scheduler = scheduler
        self._end_streams = end_streams
        self.counts: OrderedDict[bytes, int] = OrderedDict()
        """How often each of the latest resent calls was sent again. An earlier copy of a call may
        arrive after a later one, because the two use different connections."""
        self._inherited: frozenset[bytes] = frozenset()
        self._waiting: list[Request] = []
        self._timer: Timer | None = None

    def on_arrivals(self, arrivals: Sequence[RequestArrived], now: float) -> None:
        """Accept the latest copy of each call, and drop its other copies. The balancer may not have
        noticed yet that their connections are gone."""
        latest: dict[bytes, RequestArrived] = {}
        for arrival in arrivals:
            if arrival.resent >= self.counts.get(arrival.call, 0):
                self.counts[arrival.call] = arrival.resent
                latest[arrival.call] = arrival
        while len(self.counts) > COUNTS_MAX:
            self.counts.popitem(last=False)
        for earlier in self._requests.all():
            if earlier.arrival.call in latest:
                self._requests.drop(earlier)
        self._end_streams(latest, now)
        for arrival in arrivals:
            if latest.get(arrival.call) is not arrival:
                self._core.actions.append(Forget(arrival.request, now, route=arrival.route))
            elif (request := self._requests.admit(arrival, now)) is not None:
                self._waiting.append(request)
        self._go_on(now)

    def on_inherited(self, event: RunsInherited, now: float) -> None:
        self._inherited = event.calls
        self._go_on(now)

    def on_due(self, event: ResentCallsDue, now: float) -> None:
        self._go_on(now)

    def _go_on(self, now: float) -> None:
        """Let each waiting call take over its run, wait longer, or go to the scheduler."""
        self._core.timers.cancel(self._timer)
        runs = self._runs_with_a_limit()
        lost = self._inherited.union(*self._core.killed_runs.values())
        requests = [one for one in self._waiting if one.phase is Phase.QUEUED]
        self._waiting = []
        for request in requests:
            worker = runs.get(request.arrival.call)
            if worker is not None and _will_answer(worker):
                self._attempts.take_over(request, worker, now)
            elif worker is not None or request.arrival.call in lost:
                request.record_wait(WaitCause.RUN_ENDING, now)
                self._waiting.append(request)
            else:
                self._scheduler.schedule(request, now, has_room=bool(request.wait_log))
        if self._waiting:
            self._timer = self._core.timers.set(now + CHECK_INTERVAL_S, ResentCallsDue())

    def _runs_with_a_limit(self) -> dict[bytes, Worker]:
        """Return the worker or lane of each run, by its call id. A run is left out if it has passed
        its limit and cannot be ended, because a call would wait for it for ever."""
        return {
            call: worker
            for worker in self._core.pools.at_work()
            if worker.assignment and worker.attempt_timer and worker.attempt_timer.is_set
            for call in worker.assignment.calls
        }


def _will_answer(worker: Worker) -> bool:
    """Return True if the worker's next reply is the whole result of its run, or the first chunk. A
    web application may give up a request whose client has left."""
    assert worker.assignment is not None
    is_given_up = worker.state is State.CANCELLED or worker.assignment.limits.is_next_chunk
    return not is_given_up and worker.route != APP_ROUTE
