"""The processes of one worker slot, and their links to the balancer."""

from collections.abc import Iterator

from balancer.config.pools import Pool
from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.worker_environment import worker_environment
from balancer.launcher.workers.worker_process import ProcessObserver, WorkerProcess


class SlotProcesses:
    """All processes that were started for a slot and are not known to have ended.

    At most one is the current process, and at most one its successor. Any number may be leaving.
    """

    def __init__(
        self, slot: str, slot_number: int, context: LauncherContext, observer: ProcessObserver
    ) -> None:
        self.current: WorkerProcess | None = None
        self.successor: WorkerProcess | None = None
        """Process that takes over from the current one as soon as it is in rotation."""
        self.leaving: list[WorkerProcess] = []
        """Processes that get no new requests, finish their current one, and stop."""
        self.incarnation = 0
        """Number of the latest link. The balancer numbers links, not processes."""
        self._slot = slot
        self._slot_number = slot_number
        self._context = context
        self._observer = observer
        self._started = 0
        self._pools: dict[str | None, Pool] = {}
        """The slot's pool as it was last configured with each handler. A reload may change or
        remove the pool while the slot still runs the old handler."""

    def __iter__(self) -> Iterator[WorkerProcess]:
        """Iterate over the processes as they are now, the current one first."""
        candidates = (self.current, self.successor, *self.leaving)
        return iter([process for process in candidates if process is not None])

    @property
    def is_any_alive(self) -> bool:
        return any(process.is_alive for process in self)

    @property
    def is_settled(self) -> bool:
        """True if no process is about to take over or to leave."""
        return self.successor is None and not self.leaving

    @property
    def recycle_reason(self) -> str:
        """Why the current process asks to be recycled; empty if it does not."""
        return self.current.recycle_reason if self.current is not None else ""

    def serves_since(self, instant: float) -> bool:
        """Return True if a process that started after this instant has got into rotation."""
        current = self.current
        return current is not None and current.was_ever_in_rotation and current.started_at > instant

    def find(self, incarnation: int) -> WorkerProcess | None:
        """Return the process whose latest link has this number."""
        return next((process for process in self if process.incarnation == incarnation), None)

    def start(self, handler: str) -> WorkerProcess:
        """Start a process. Raise NoProcess if the system has none left."""
        self._started += 1
        endpoint = self._context.directory.worker_endpoint(self._slot_number, self._started)
        environment = self._environment(handler)
        return WorkerProcess(
            self._slot, handler, endpoint, environment, self._context, self._observer
        )

    def _environment(self, handler: str) -> dict[str, str]:
        config = self._context.config
        name, _, number = self._slot.rpartition("-")
        self._pools |= {pool.handler: pool for pool in config.pools if pool.name == name}
        pool = self._pools.get(handler) or Pool(name=name, handler=handler)
        return worker_environment(config, pool, int(number))

    # --- which one is current ---------------------------------------------------------------------

    def hand_over(self) -> WorkerProcess | None:
        """Make the successor the current process. Return the process that it replaces, if any,
        which is leaving now."""
        old, self.current, self.successor = self.current, self.successor, None
        if old is not None:
            self._release(old)
        return old

    def release_all(self) -> None:
        """Let the current process and its successor leave."""
        current, successor = self.current, self.successor
        self.current = self.successor = None
        if successor is not None:
            successor.is_linked = False  # the balancer drops a link that is not ready yet
            self._release(successor)
        if current is not None:
            self._release(current)

    def _release(self, process: WorkerProcess) -> None:
        """Let a process leave. A linked one is stopped when the balancer has released the link."""
        self.leaving.append(process)
        if not process.is_linked:
            process.stop()

    # --- links to the balancer --------------------------------------------------------------------

    def connect(self, process: WorkerProcess) -> None:
        """Connect the balancer to the current process or to its successor, if that has no link.

        The current process gets no link while its successor has one, because a newer link ends
        older ones.
        """
        if not process.is_booted or process.is_linked:
            return
        if process is self.successor:
            self._dial(process)
            process.expect_rotation()
        elif self.successor is None or not self.successor.is_linked:
            self._dial(process)

    def connect_new_balancer(self) -> None:
        """Connect a balancer that has just started. Stop the processes that are leaving, because
        their requests were lost with the old balancer."""
        for process in self.leaving:
            process.stop()
        for candidate in (self.current, self.successor):
            if candidate is not None and candidate.is_booted:
                self._dial(candidate)

    def _dial(self, process: WorkerProcess) -> None:
        """Tell the balancer to connect. The link of the current process stays open beside that of
        its successor."""
        self.incarnation += 1
        process.dial(self.incarnation, beside=process is self.successor)
