"""The configurable limits of the balancer: timeouts, queue sizes, retries and batches."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The balancer's configurable timeouts, queue sizes and retry limits, with their defaults."""

    deadline_s: float = 30.0
    """Total time of a request from arrival to answer, unless the client asks for another."""
    deadline_max_s: float = 300.0
    """The longest total time that a client can ask for. A longer one is reduced to this."""
    try_timeout_s: float = 10.0
    """How long one worker may take before the request goes to another."""
    overtime: bool = False
    """Whether a worker that takes longer may finish, as long as the request's deadline lasts.
    Another process takes its slot meanwhile. Does not apply to requests with their own
    ``try_timeout_s``."""
    keeps_slow_workers: bool = False
    """Whether a worker with ``overtime`` keeps its slot for as long as a whole request may take,
    even if no client waits for it any more. For web applications, which keep state in memory."""
    try_start_min_s: float = 0.001
    """An attempt starts only if the request has at least this much time left."""
    queue_limit: int = 1024
    queue_limit_bytes: int = 64 * 1024 * 1024
    queue_timeout_s: float | None = None
    """The longest wait for a first worker. None: until the deadline."""
    sticky_wait_s: float | None = 0.05
    """How long a request with a key waits for the busy worker that the key prefers, although others
    may be idle. None: as long as that worker is in rotation."""
    stream_idle_s: float = 60.0
    """How long a worker waits for the client of its stream to ask for the next chunk."""
    client_limit: int = 1024
    """How many requests of one client may be open at the same time."""
    max_body_bytes: int = 16 * 1024 * 1024
    retry_budget: float = 0.2
    """Retries after a timeout or a second death, as a share of the first attempts in the window."""
    retry_budget_window_s: int = 10
    retry_budget_per_worker: int = 2
    """Retries that each worker adds to the budget of a window, so that a quiet pool has some."""
    strikes: int = 3
    """How many workers one request may kill or hang before it is refused as poison."""
    revive_grace_s: float | None = None
    """How long a request waits for a worker to come back if no other is left to ask. None: until
    the request's deadline for a worker that our launcher starts, otherwise UNSEEN_GRACE_S."""
    hang_kill_after_s: float = 2.0
    """How long a worker may go on after its attempt has timed out. It is then killed, or with
    ``overtime`` a new process is started beside it."""
    scale_down_after_s: float = 60.0
    """How long a worker of a pool with a range is idle before it stops."""
    ejection_tries: int = 3
    """After this many invalid replies or timeouts in a row, a worker is ejected."""
    ejection_s: float | None = 5.0
    """Duration of the first ejection. It doubles each time, until a good reply comes. None: off."""
    ejection_max_s: float = 300.0
    once_ids_limit: int = 65_536
    """How many ids of requests marked ``once`` are remembered."""
    batch_max: int = 1
    """How many requests a worker may get in one message. 1: each is sent alone."""
    batch_budget_s: float = 0.001
    """How long a batch may take, estimated from the pool's recent requests. Workers that handle a
    whole batch in one call have no such limit."""
    batch_wait_s: float = 0.0
    """How long a request waits for others to share a batch, for workers that handle it in one
    call."""
    hedge_after: float | str | None = None
    """After how many seconds a slow request is sent to a second worker, too. HEDGE_P95: after the
    time in which 95 % of the pool's recent requests were done. None: never."""
    tries_per_hedge: int = 50
    """How many other attempts of the pool allow one such second one: at most 2 % more work."""
    on_empty_next_pool: bool = False
    """Whether an empty reply excludes the whole pool, as its other workers would say the same."""

    def deadline(self, arrived_at: float, timeout_s: float | None) -> float:
        """Return the deadline of a request, from its arrival and the timeout that it asked for."""
        wanted_s = self.deadline_s if timeout_s is None else timeout_s
        return arrived_at + min(wanted_s, self.deadline_max_s)

    @property
    def reclaim_after_s(self) -> float:
        """Return how long a worker may be busy or silent before it is replaced."""
        return self.try_timeout_s + self.hang_kill_after_s

    @property
    def first_ping_timeout_s(self) -> float:
        """Return how long a worker may take to answer its first ping. It may still be busy with a
        request of an earlier balancer."""
        if self.keeps_slow_workers:
            return self.deadline_s + self.hang_kill_after_s
        return self.reclaim_after_s

    @property
    def grace_s(self) -> float:
        """Return how long a request waits for a worker whose restart the balancer cannot
        observe."""
        return UNSEEN_GRACE_S if self.revive_grace_s is None else self.revive_grace_s


UNSEEN_GRACE_S = 1.0
HEDGE_P95 = "p95"
