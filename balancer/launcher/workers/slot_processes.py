"""The processes of one slot: start them, connect them to the balancer, and let them leave."""

from collections.abc import Iterator
from typing import NamedTuple

from balancer.config.pools import PoolConfig
from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.arguments_and_environment import worker_environment
from balancer.launcher.workers.templates import Templates
from balancer.launcher.workers.worker_process import ProcessObserver, WorkerProcess


class SlotIdentity(NamedTuple):
    """Which worker a slot is."""

    name: str
    pool: str
    number: int
    """Its place in the pool, counted from 1."""
    serial: int
    """No other slot of this launcher has had it. The paths of its sockets contain it."""


class Order(NamedTuple):
    """What a successor is to run."""

    handler: str
    has_new_code: bool


class SlotProcesses:
    """The processes of one worker: the current one, its replacement, and old ones that finish.

    At most one is the current process, and at most one its replacement. Any number may be leaving.
    """

    def __init__(
        self, slot: SlotIdentity, context: LauncherContext, observer: ProcessObserver
    ) -> None:
        self.current: WorkerProcess | None = None
        self.successor: WorkerProcess | None = None
        """Process that takes over from the current one as soon as it is in rotation."""
        self.postponed: Order | None = None
        """With ``stop_first``: the successor that starts when no process is leaving any more."""
        self.leaving: list[WorkerProcess] = []
        """Processes that get no new requests, finish their current one, and stop."""
        self.unneeded: WorkerProcess | None = None
        """The leaving process that was stopped for idleness. The slot is free when it has ended."""
        self.incarnation = 0
        """Number of the latest link. The balancer numbers links, not processes."""
        self._slot = slot
        self._context = context
        self._observer = observer
        self._started = 0
        self._pools: dict[str | None, PoolConfig] = {}
        """The slot's pool as it was last configured with each handler. A reload may change or
        remove the pool while the slot still runs the old handler."""

    def __iter__(self) -> Iterator[WorkerProcess]:
        """Iterate over the processes as they are now, the current one first."""
        candidates = (self.current, self.successor, *self.leaving)
        return iter([process for process in candidates if process is not None])

    @property
    def is_any_alive(self) -> bool:
        """True while a process of the slot runs, or one of the programs that end with it."""
        return any(process.is_alive or not process.is_cleared for process in self)

    @property
    def awaits_successor(self) -> bool:
        """True if a successor is starting, or waits for its turn to start."""
        return self.successor is not None or self.postponed is not None

    @property
    def is_settled(self) -> bool:
        """True if this worker has no replacement starting and no old process still finishing."""
        return not (self.awaits_successor or self.leaving)

    @property
    def recycle_reason(self) -> str:
        """Why the worker's process asks to be replaced, such as a memory limit; else empty."""
        return self.current.end.recycle_reason if self.current is not None else ""

    def serves_since(self, instant: float) -> bool:
        """Return True if the current process loaded its code after this time, and is ready."""
        current = self.current
        if current is None:
            return False
        return current.link.was_ever_in_rotation and current.code_from > instant

    def find(self, incarnation: int) -> WorkerProcess | None:
        """Return the worker's process whose latest connection to the balancer has this number."""
        return next((process for process in self if process.link.incarnation == incarnation), None)

    def start(
        self, handler: str, templates: Templates, has_new_code: bool = False
    ) -> WorkerProcess:
        """Start a worker process. Raise NoProcess if the system cannot create one. With
        ``has_new_code`` it runs the code on disk even if its pool has an older template."""
        self._context.restore_directories()
        self._context.require_project()
        self._started += 1
        endpoint = self._context.directory.worker_endpoint(self._slot.serial, self._started)
        config = self._context.config
        name = self._slot.pool
        self._pools |= {pool.handler: pool for pool in config.pools if pool.name == name}
        pool = self._pools.get(handler) or PoolConfig(name=name, handler=handler)
        environment = worker_environment(config, pool, self._slot.number)
        template = templates.for_worker(pool, environment, has_new_code=has_new_code)
        return WorkerProcess(
            self._slot.name, pool, endpoint, environment, self._context, self._observer, template
        )

    # --- which one is current ---------------------------------------------------------------------

    def hand_over(self) -> WorkerProcess | None:
        """Make the replacement the worker's current process. Return the previous process, if any,
        which now finishes its request and stops."""
        old = self.current
        self.current = self.successor
        self.successor = None
        if old is not None:
            self._release(old)
        return old

    def release_all(self) -> None:
        """Let the worker's current process and its replacement finish their requests and stop."""
        self.postponed = None
        if self.successor is not None:
            self.leaving.append(self.successor)
            self.successor.stop()  # the balancer drops a link that is not ready yet
            self.successor = None
        self.release_current()

    def release_current(self) -> None:
        """Let the current process finish its requests and stop."""
        if self.current is not None:
            self._release(self.current)
            self.current = None

    def release_unneeded(self) -> None:
        """Let the idle current process stop."""
        self.unneeded = self.current or self.unneeded
        self.release_current()

    def _release(self, process: WorkerProcess) -> None:
        """Stop a worker process gracefully: if the balancer is connected, after it disconnects."""
        self.leaving.append(process)
        if not process.link.is_open:
            process.stop()

    # --- links to the balancer --------------------------------------------------------------------

    def connect(self, process: WorkerProcess) -> None:
        """Have the balancer connect to the worker's process or its replacement, unless it has.

        The current process gets no link while its replacement has one, because a newer link ends
        older ones.
        """
        if not process.is_booted or process.link.is_open:
            return
        if process is self.successor:
            self._dial(process)
            process.limit_start()  # the process that it replaces must not wait for ever
        elif self.successor is None or not self.successor.link.is_open:
            self._dial(process)

    def connect_new_balancer(self) -> None:
        """Have a new balancer process connect to this worker. Stop the worker's replaced processes,
        because their requests were lost with the old balancer."""
        for process in self.leaving:
            process.stop()
        for candidate in (self.current, self.successor):
            if candidate is not None and candidate.is_booted:
                self._dial(candidate)

    def number_links_after(self, earlier: "SlotProcesses") -> None:
        """Continue the link numbers of an earlier slot of this name. The balancer may still know
        them."""
        self.incarnation = earlier.incarnation

    def _dial(self, process: WorkerProcess) -> None:
        """Tell the balancer to connect to a worker process. For a replacement, the connection to
        the current process stays open, too."""
        self.incarnation += 1
        process.dial(self.incarnation, beside=process is self.successor)
