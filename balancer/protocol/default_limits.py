"""The configurable limits of the balancer: timeouts, queue sizes, retries and batches."""

from dataclasses import dataclass

DEFAULT_DEADLINE_S = 100.0
DEFAULT_WAIT_S = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The balancer's configurable timeouts, queue sizes and retry limits, with their defaults."""

    deadline_s: float = DEFAULT_DEADLINE_S
    """The total time of a request from its arrival to its answer, unless the client asks for
    another time."""
    has_default_deadline: bool = False
    """True if the user has chosen no deadline, neither directly nor by a long ``try_timeout``. The
    deadline is then only so long to leave time for failovers (see ``wait_s``)."""
    deadline_max_s: float = 300.0
    """The longest total time that a client can ask for. A longer time is reduced to this limit."""
    try_timeout_s: float = 30.0
    """How long one attempt may take before its worker is killed (``time_limits.py``)."""
    has_default_limit: bool = False
    """True if the user has not set ``try_timeout``, so that a call's own timeout can extend it."""
    try_start_min_s: float = 0.001
    """An attempt starts only if the request has at least this much time left until its deadline."""
    queue_limit: int = 1024
    """How many requests may wait for a worker, in all pools together. Retries, and requests for a
    pool that starts workers on demand, get some extra room (``requests/queue.py``)."""
    queue_limit_bytes: int = 64 * 1024 * 1024
    """The limit for the total size of the requests that wait for a worker."""
    queue_timeout_s: float | None = None
    """How long a request may wait for its first attempt. None means until its deadline."""
    sticky_wait_s: float | None = None
    """Requests with the same session key prefer the same worker. This is how long such a request
    waits if that worker is busy, although other workers may be idle. None means for as long as the
    preferred worker is in rotation. A pool with a range of workers has another default,
    RANGE_STICKY_WAIT_S."""
    stream_idle_s: float = 60.0
    """How long a worker that streams a result waits for the client to ask for the next chunk. After
    that time the stream is ended."""
    client_limit: int = 1024
    """How many requests of one client may be open at the same time."""
    max_body_bytes: int = 16 * 1024 * 1024
    """The size of the largest payload that is accepted."""
    retry_budget: float = 0.2
    """How many retries are allowed within ``retry_budget_window_s``, as a share of the first
    attempts in that time. A retry is counted only after a timeout, or after the death of a worker
    if the request has already killed or hung another worker (``requests/retry_budget.py``)."""
    retry_budget_window_s: int = 10
    """Over how many recent seconds the retry budget counts first attempts and retries."""
    retry_budget_per_worker: int = 2
    """How many retries each worker adds to the retry budget. Without them, a cluster with few
    requests could not retry at all."""
    strikes: int = 3
    """How many workers one request may kill or hang before it is refused as ``poisoned``."""
    revive_grace_s: float | None = None
    """How long a request waits for a dead worker to come back, if no other worker is left to ask.
    With None, the request waits until its deadline for a worker that our launcher starts, and
    UNSEEN_GRACE_S for any other worker."""
    cancel_grace_s: float = 2.0
    """How long a cancelled request may go on in a worker with lanes, before that worker's process
    is replaced."""
    scale_down_after_s: float = 60.0
    """How long a worker must be idle before it is stopped, in a pool that starts and stops workers
    on demand."""
    ejection_tries: int = 3
    """After this many invalid replies or timeouts in a row, a worker is ejected."""
    ejection_s: float | None = 5.0
    """How long a worker's first ejection lasts. Each further ejection lasts twice as long, until
    the worker gives a good reply. None turns ejection off."""
    ejection_max_s: float = 300.0
    """The longest time that an ejection can last."""
    once_ids_limit: int = 65_536
    """How many ids of at-most-once requests are remembered in order to refuse duplicates."""
    batch_max: int = 1
    """How many requests a worker may get in one message. With 1, each request is sent alone."""
    batch_budget_s: float = 0.001
    """How long a worker may be expected to take for a batch, judging by the pool's recent requests.
    This limits the size of a batch, except for handlers that take a whole batch in one call."""
    batch_wait_s: float = 0.0
    """How long a request waits for more requests to fill its batch. This applies only to handlers
    that take a whole batch in one call."""
    hedge_after: float | str | None = None
    """After how many seconds a slow request is hedged. HEDGE_P95 stands for the time in which 95 %
    of the pool's recent requests were done. None turns hedging off."""
    tries_per_hedge: int = 50
    """How many ordinary attempts a pool must make for each hedge. With 50, hedging adds at most 2 %
    to the attempts."""
    on_empty_next_pool: bool = False
    """Whether a request skips the rest of a pool after one of its workers has replied with nothing.
    That saves attempts where all workers of the pool would give the same reply."""

    def deadline(self, arrived_at: float, timeout_s: float | None) -> float:
        """Return the deadline of a new request, from its arrival and the timeout that it asked for.
        Without a timeout, the deadline holds only until the first attempt (``wait_s``)."""
        wanted_s = self.wait_s if timeout_s is None else timeout_s
        # This runs for every request, and a comparison saves 0.1 µs over min().
        return arrived_at + (wanted_s if wanted_s < self.deadline_max_s else self.deadline_max_s)

    @property
    def wait_s(self) -> float:
        """Return the part of the deadline that is not meant for failovers. So long does a request
        without a timeout wait for its first attempt, and a replaced process for its streams."""
        is_shorter = self.has_default_deadline and self.deadline_s > DEFAULT_WAIT_S
        return DEFAULT_WAIT_S if is_shorter else self.deadline_s

    @property
    def first_ping_timeout_s(self) -> float:
        """Return how long a worker may take to answer its first ping. The time is long because the
        worker may still be busy with a request from before a restart of the balancer. The same time
        limits how long a worker's event loop may be blocked, and how long an idle worker may take
        to say whether it can be stopped."""
        return self.try_timeout_s + self.cancel_grace_s

    @property
    def grace_s(self) -> float:
        """Return how long a request waits for a dead worker to come back, in the cases in which it
        does not wait until its deadline (see ``revive_grace_s``)."""
        return UNSEEN_GRACE_S if self.revive_grace_s is None else self.revive_grace_s


ITEMS_SHARE_OF_DRAIN = 0.8
"""While the cluster shuts down, items are normally started only during this fraction of
``drain_timeout``. The remaining time lets the started jobs finish."""
RANGE_STICKY_WAIT_S = 0.05
"""The default of ``sticky_wait`` in a pool with a range of workers. Such a pool does not grow for a
request that waits for its session's worker, and its sessions move whenever its size changes."""
UNSEEN_GRACE_S = 1.0
"""How long a request waits by default for a dead worker that our launcher does not start. The
balancer cannot see whether anybody restarts such a worker."""
HEDGE_P95 = "p95"
