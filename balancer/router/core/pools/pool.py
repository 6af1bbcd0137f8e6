"""The balancer's record of one pool and of each worker in it.

``worker_states.py`` explains the states of a worker.
"""

from collections.abc import Mapping
from math import inf

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import Batching, Exit, WorkerId
from balancer.router.core.pools.assignment import Assignment
from balancer.router.core.pools.backlog import Backlog
from balancer.router.core.pools.batch_budget import ServiceTime
from balancer.router.core.pools.error_streak import ErrorStreak
from balancer.router.core.pools.functions import Functions
from balancer.router.core.pools.hedge_rules import HedgeRules
from balancer.router.core.pools.lanes import Lanes
from balancer.router.core.pools.losses import Losses
from balancer.router.core.pools.spare_slots import Spare
from balancer.router.core.pools.worker_states import (
    AT_WORK,
    State,
)
from balancer.router.core.timers import Timer


class Worker:
    """The balancer's record of a worker: its process, its state and the requests that it runs.

    The record stands for one of three things (``lanes.py``):

    - A plain worker: a process that runs one request or batch at a time.
    - A process with lanes. It has ``lanes``, and never an ``assignment`` of its own.
    - One lane of such a process. It has ``is_lane`` set, and is not listed in its pool.
    """

    def __init__(self, slot: str, pool: Pool, is_ours: bool) -> None:
        self.slot = slot
        self.pool = pool
        self.is_ours = is_ours
        """True if our launcher starts the process, and so can kill and replace it. Always True for
        a lane, because the request in any lane can be cancelled."""
        self.state = State.DOWN
        self.is_lane = False
        self.process: Worker = self
        """For a lane, the record of the process to which it belongs. Otherwise this record
        itself."""
        self.fill(WorkerId(slot, 0))

    def fill(self, worker_id: WorkerId) -> None:
        """Reset this record for a newly started worker process, with no failures counted."""
        self.id = worker_id
        self.host = ""
        """The worker's machine, if the worker is reached over the network. Otherwise empty."""
        self.has_supervisor = False
        """True for a remote worker whose own supervisor kills it when an attempt's time is over."""
        self.takes_kill_orders = False
        """True if the worker's remote supervisor also kills it when the balancer says so."""
        self.batching = Batching.NONE
        self.task_timeouts_s: Mapping[str, float] | None = None
        """The ``@task(try_timeout=…)`` of the worker's functions, by method name."""
        self.route: str | None = None
        """The route of this worker's latest request. It is kept so that the later chunks of a
        stream get the ``@task(try_timeout=…)`` of the function that began the stream."""
        self.assignment: Assignment | None = None
        """The request or batch that the worker runs now, or None."""
        self.lanes: Lanes[Worker] | None = None
        """The lanes of a process that takes several requests at once. None for a plain worker, and
        for a lane."""
        self.idle_since = 0.0
        """When the process became ready, or last finished a request. A pool with a range uses this
        to stop the workers that have been idle for long."""
        self.is_streaming = False
        """True for a lane from the first chunk of its streamed result until the stream ends."""
        self.stalls_at: float | None = None
        """Not None while a lane streams a response of known length that makes progress. Such a
        stream may finish even if its process is to stop.

        The value is infinity after a chunk with new bytes. The first chunk without new bytes sets
        it to the instant from which the stream counts as stalled. If a further such chunk comes at
        or after that instant, the value becomes None.
        """
        self.timer: Timer | None = None
        """The timer that belongs to the worker's state. While the worker is connecting, or its
        event loop is blocked, the timer ends the wait for it. While the worker is ejected, the
        timer ends the ejection. While the worker is asked whether it can stop, the timer checks for
        its answer."""
        self.attempt_timer: Timer | None = None
        """The timer for the deadline and the limit of the worker's attempt. It may be due
        earlier. Most attempts end long before their timeout, and the timer is then left running for
        the following attempts. That costs less than a new timer for each attempt."""
        self.bad_attempts = 0
        """How many attempts in a row have ended with an invalid reply or a timeout. Too many get
        the worker ejected. In a process with lanes, a timeout counts only when the run is
        cancelled."""
        self.ejections = 0
        """How often the worker was ejected for ``bad_attempts`` since its last good reply. Each
        ejection doubles the next."""
        self.exit: Exit | None = None
        """How the process has ended, once it is lost, if that is known."""
        self.mean_s = 0.0
        """The worker's average time for a request, or 0 if that is not known yet. It is updated
        only in a pool with the policy ``fastest``."""

    @property
    def can_be_killed(self) -> bool:
        """Return True if the launcher or a remote supervisor carries out a ``Kill``."""
        return self.is_ours or self.takes_kill_orders

    @property
    def may_have_successor(self) -> bool:
        """Return True if the launcher would start a new process for this slot while this process
        still runs."""
        return self.is_ours and not self.pool.settings.stops_first

    @property
    def load(self) -> int:
        """Return how many lanes of the process are occupied. Return 0 for a worker without
        lanes."""
        return 0 if self.lanes is None else len(self.lanes.running)

    @property
    def may_never_end(self) -> bool:
        """Return True for a lane with a stream, unless the stream has a known length and makes
        progress."""
        return self.is_streaming and self.stalls_at is None

    @property
    def is_replaced(self) -> bool:
        """Return True if a replacement was requested for this process because of a cancelled
        request, which the process is still running."""
        assignments = [worker.assignment for worker in self.at_work()]
        return any(assignment is not None and assignment.is_replaced for assignment in assignments)

    def at_work(self) -> list[Worker]:
        """Return the records to which this process's requests are assigned: its occupied lanes, or
        for a plain worker with a request the worker itself."""
        if self.lanes is not None:
            return list(self.lanes.running)
        return [] if self.assignment is None else [self]

    def task_timeout_s(self, route: str | None) -> float:
        """Return the ``@task(try_timeout=…)`` of the function for this route, or infinity."""
        timeouts_s = self.task_timeouts_s or {}
        return timeouts_s.get((route or "").rpartition("/")[2], timeouts_s.get("", inf))

    def __repr__(self) -> str:
        work = f" on {', '.join(map(str, self.assignment.requests))}" if self.assignment else ""
        if self.lanes is not None:
            work = f" with {self.load} of {self.lanes.limit}"
        return f"{self.slot}#{self.id.incarnation} {self.state.value}{work}"


class Pool:
    """A group of workers that run the same handler, with its settings and statistics."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.settings = PoolSettings()
        self.functions: Functions | None = None
        """The functions of the pool's newest worker, or None until its first worker is ready."""
        self.functions_by_slot: dict[str, Functions] = {}
        """The functions of the latest ready worker of each slot."""
        self.limits = Limits()
        """The cluster's limits, in which the pool's own values replace the cluster's. Decisions
        about a worker, an attempt or a batch of this pool use these limits."""
        self.overflow: Pool | None = None
        """The fallback pool, whose idle workers take the requests that would have to wait for this
        pool."""
        self.workers: dict[str, Worker] = {}
        """The current worker of each slot, by the slot's name, even if that worker is down."""
        self.spares: dict[str, Spare] = {}
        """In a pool with a range: the state of each slot that has no worker, or whose worker was
        started on demand and is not ready yet."""
        self.idle_timer: Timer | None = None
        """In a pool with a range: the timer that looks for workers that have been idle long enough
        to stop."""
        self.idle: dict[str, Worker] = {}
        """The idle workers by slot. With the default policy, the last entry is asked first.

        A worker that replies is added at the end, because its memory is still in the CPU's caches,
        and the other workers can go on sleeping. A worker that is new, or whose ejection has ended,
        is added at the front and so is asked last, because the other workers are known to be good.
        """
        self.unavailable: dict[State, dict[str, Worker]] = {state: {} for state in State}
        """Those of ``workers`` that are not in rotation, by their state and then by slot."""
        self.serving = 0
        """How many workers are in rotation, idle or busy."""
        self.outage_since: float | None = None
        """Since when the pool has had no usable worker and none that is expected soon, or None if
        there is no such outage (``scheduling/item_clock.py``)."""
        self.failing: set[str] = set()
        """The slots that were removed from the pool because their processes fail to start, but in
        which the launcher keeps trying to start a worker."""
        self.own = 0
        """How many of the pool's workers the cluster starts itself. The bounds of a range apply to
        these workers only, and not to workers that somebody else runs at an endpoint."""
        self.own_serving = 0
        """How many of the workers that the cluster starts itself are in rotation."""
        self.concurrency = 1
        """How many requests a worker of the pool takes at once. If the workers differ, this is the
        highest number."""
        self.streaks: dict[Worker, ErrorStreak] = {}
        """The workers whose latest answers were errors of the handler, each with the record of its
        errors in a row (``health/failing_workers.py``)."""
        self.harmless_errors = 0
        """The most errors in a row from which a worker of this pool has recovered.

        That worker was not broken, so bad requests alone can cause so many errors. A worker is
        therefore not paused merely for a series up to this length. The value stays 0 until a series
        has had at least ``PROBATION_FROM`` errors (``error_streak.py``)."""
        self.replaced_slots: set[str] = set()
        """The slots whose worker was replaced because its handler kept failing, and that have had
        no success since. If the new worker fails in the same way, it is not replaced again."""
        self.loading: Mapping[str, bool] = {}
        """The same as ``Pools.loading``."""
        self.losses = Losses()
        """Which workers are being replaced, run a suspect, or keep crashing."""
        self.service = ServiceTime()
        """The estimate of how long the pool's handler takes for one request."""
        self.backlog: Backlog | None = None
        """The state of the load shedding while the pool is overloaded (``scheduling/overload.py``).
        Otherwise None."""
        self.hedge_rules: HedgeRules | None = None
        """When and how often a slow request is sent to a second worker. None while hedging is
        off."""
        self.batch_wait_timer: Timer | None = None
        """The timer that is due when the first of the requests that wait for a batch to fill has
        waited long enough."""

    @property
    def has_lanes(self) -> bool:
        bounds = self.settings.range
        return self.concurrency > 1 or (bounds is not None and bounds.concurrency > 1)

    def count_spare_lanes(self) -> int:
        """Return how many requests the workers of the spare slots will take at once."""
        bounds = self.settings.range
        return len(self.spares) * (1 if bounds is None else bounds.concurrency)

    def at_work(self) -> list[Worker]:
        """Return the workers and lanes that run an attempt which has not timed out."""
        workers = self.workers.values()
        return [one for worker in workers for one in worker.at_work() if one.state in AT_WORK]
