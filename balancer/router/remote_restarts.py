"""Restart workers on other machines, one at a time in each pool.

The balancer sends orders for a worker's supervisor over its link to the worker, and the worker
answers each order with its current state. There are two reasons for a restart. One is the
*command*: the user has run ``restart`` or ``reload``, and the launcher has passed that on. The
other is recycling: the worker has reached a limit of its pool, such as ``max_requests``, or its
handler keeps failing.

The restart of one worker is called its turn, whose steps are in ``restart_turn.py``. A turn begins
with an *import test*, in which the supervisor checks that the handler's code can be imported. To
*vacate* a worker means to give it no new requests.

A worker that is not connected during a command has *missed* that restart, and may still run the old
code. When it connects again, it is restarted before it gets any request. Until then, its
``WorkerReady`` event is *held back* from the core.
"""

from time import monotonic

from balancer.config.options import PROCESS_LIMITS
from balancer.protocol.control.balancer_protocol import RestartEndpoints
from balancer.protocol.control.log_events import LogEvent
from balancer.protocol.vocabulary import WorkerId
from balancer.protocol.wire.supervisor_messages import Answer, Order
from balancer.router.core import events as ev
from balancer.router.endpoint_slots import EndpointSlots
from balancer.router.launcher_channel import LauncherChannel
from balancer.router.links.link import Link
from balancer.router.links.loss_causes import LossCause
from balancer.router.reports.log_messages import LogMessage
from balancer.router.restart_turn import Slot, Step, Turn
from balancer.router.transport import Transport

CHECK_INTERVAL_S = 0.1
CONNECT_GRACE_S = 3.0
"""How long a restart command waits for workers that are not connected yet, for example because the
``endpoints`` command has only just added them. After that, they are skipped, unless they are known
to be starting."""
RETRY_S = 10.0
"""How long a pool's recycling pauses after a restart has failed.

This time is also added to ``startup_timeout`` when a restart command waits for a worker whose last
start has failed, because the worker's supervisor may pause up to 6 s before the next start.
"""


class RemoteRestarts:
    """Tells the supervisors of remote workers the limits of their pools, and restarts the workers
    one after another."""

    def __init__(
        self, transport: Transport, slots: EndpointSlots, launcher: LauncherChannel
    ) -> None:
        self._transport = transport
        self._slots = slots
        self._launcher = launcher
        self._turns: dict[str, Turn] = {}
        """The restarts that are in progress, by slot."""
        self._waits_since = 0.0
        """Since when the restart command has been waiting for a worker that is starting for another
        reason, such as a crash."""
        self._since = self._asked_at = 0.0
        """``_since`` is when the launcher got the latest restart command, and identifies that
        command. ``_asked_at`` is when the command reached this balancer."""
        self._slots_to_restart: list[str] = []
        """The slots whose workers the current restart command has yet to restart."""
        self._skipped: dict[str, str] = {}
        """The slots that the current restart command has skipped, each with the reason."""
        self._missed: dict[str, ev.WorkerReady | None] = {}
        """The addresses of the workers that have missed a restart command. The value is the
        worker's held-back ``WorkerReady`` event, or None until the worker has connected again."""
        self._recycle_at: dict[str, float] = {}
        """For each pool in which a restart has failed: the earliest time for its next recycling."""
        self._warned: set[tuple[str, str]] = set()
        """The warnings already logged, each as the worker's address and the text."""
        self._is_checking = False

    def begin(self, command: RestartEndpoints, now: float) -> None:
        """Begin to restart the workers that the launcher's command names. The launcher gets a
        report when that has ended. A repetition of the same command is ignored."""
        if command["since"] != self._since:
            self._since, self._asked_at = command["since"], now
            self._slots_to_restart, self._skipped = command["slots"], {}
            self._waits_since = self._asked_at
            self._check_soon()

    def hold_back(self, event: ev.WorkerReady) -> bool:
        """Hold back the event if its worker has missed a restart, and return True in that case. The
        caller must then not pass the event to the core. When the worker's turn has ended, the
        latest event that was held back for its address is emitted again."""
        link = self._transport.links.open.get(event.worker)
        if link is None or link.why_no_orders or link.target.configured_address not in self._missed:
            return False
        self._missed[link.target.configured_address] = event
        self._transport.links.endpoints.on_ready(event.worker)
        self._check_soon()
        return True

    def _held_links(self) -> dict[str, Link]:
        links = self._transport.links.open
        held = (event.worker for event in self._missed.values() if event and event.worker in links)
        return {worker.slot: links[worker] for worker in held if worker.slot in self._slots.configs}

    def _let_serve(self, slot: str, trouble: str) -> None:
        link = self._held_links().get(slot)
        if link and (event := self._missed.pop(link.target.configured_address)):
            self._transport.emit(event)
            if trouble:
                self._log(
                    "warning",
                    slot,
                    "has missed a restart and cannot be restarted now, so its old process "
                    f"keeps serving: {trouble}",
                )

    def recycle(self, worker: WorkerId, why: str) -> None:
        """Schedule the restart of a remote worker that has reached no limit, for example because
        its handler keeps failing. ``why`` is the reason for the log."""
        if link := self._transport.links.open.get(worker):
            link.recycle_reason = why
            self._check_soon()

    def send_order(self, worker: WorkerId) -> None:
        """Send a remote worker the limits of its pool. If its turn to restart has begun, also ask
        for the import test. If the worker has no supervisor that takes orders, and its pool has
        limits, warn once that it runs without them."""
        link = self._transport.links.open.get(worker)
        config = self._slots.configs.get(worker.slot)
        if link is None or config is None or link.restarts_at_release:
            return
        limits = config.max_requests or 0, config.max_rss_bytes or 0, config.memory_limit_bytes or 0
        if not link.why_no_orders:
            turn = self._turns.get(worker.slot)
            test = turn.test if turn is not None and turn.step is Step.TESTING else ""
            timeout_s, is_strict = float(config.startup_timeout_s), config.strict_recycling
            link.send_order(Order(*limits, test, timeout_s, is_strict=is_strict))
            self._transport.links.needs_check[link] = None
            self._check_soon()
            return
        names = " and ".join(
            name for name, limit in zip(PROCESS_LIMITS, limits, strict=True) if limit
        )
        if names:
            self._warn_once(link, f"runs without {names}: {link.why_no_orders}")

    def _warn_once(self, link: Link, text: str) -> None:
        if (link.target.configured_address, text) not in self._warned:
            self._warned.add((link.target.configured_address, text))
            self._log("warning", link.worker.slot, text)

    def _check_soon(self) -> None:
        if not self._is_checking:
            self._is_checking = True
            self._transport.after(CHECK_INTERVAL_S, lambda: self._check(monotonic()))

    def _check(self, now: float) -> None:
        """Advance the restarts that are in progress, and begin those that are due. This repeats
        every CHECK_INTERVAL_S while there is something to watch."""
        self._is_checking = False
        links = self._slots.ready_links() | self._held_links()
        problems = self._transport.links.endpoints.problems()
        failing = {slot for slot, why in problems.items() if why is LossCause.CANNOT_START}
        for slot in list(self._turns):
            self._advance(slot, links.get(slot), slot in failing, now)
        failing_pools = {self._pool_of(slot) for slot in failing}
        self._restart_missed(failing_pools, now)
        vacated = {slot for slot, turn in self._turns.items() if turn.step is not Step.TESTING}
        self._slots.set_vacated(vacated | self._held_links().keys())
        # New code may pass the import test and still fail to start. Such code should take down only
        # one worker, so the command restarts no further worker while one is starting.
        if not self._awaits_start(problems, now):
            self._continue_command(links, problems, now)
        limited = [link for link in links.values() if _may_need_recycling(link)]
        self._recycle(limited, failing_pools, now)
        if self._turns or self._slots_to_restart or limited:
            self._check_soon()

    def _pool_of(self, slot: str) -> str:
        return self._slots.pools[slot].name

    def _restart_missed(self, failing_pools: set[str], now: float) -> None:
        """Begin the turns of the workers that are back after they have missed a restart."""
        for slot, link in self._held_links().items():
            if self._pool_of(slot) in failing_pools and self._may_begin(slot):
                self._let_serve(slot, "another worker of its pool cannot start")
            else:
                self._begin_turn(link, "it has missed a restart", now)

    def _awaits_start(self, problems: dict[str, str], now: float) -> bool:
        """Return True if a worker that the command has yet to restart is starting for another
        reason, such as its own death or a restart of the balancer. If that worker does not become
        ready in time, end the command with an error."""
        starting = (LossCause.CANNOT_START, LossCause.NO_HANDSHAKE)
        waiting = (one for one in self._slots_to_restart if one not in self._slots.vacated)
        slot = next((one for one in waiting if problems.get(one) in starting), "")
        config = self._slots.configs.get(slot)
        if config is None:
            self._waits_since = now
        elif now > self._waits_since + RETRY_S + config.startup_timeout_s:
            self._end_command(slot, problems[slot])
        return config is not None

    def _continue_command(
        self, links: dict[str, Link], problems: dict[str, str], now: float
    ) -> None:
        """Begin the turn of each pool's next worker, and skip workers that cannot be restarted."""
        may_connect = now < self._asked_at + CONNECT_GRACE_S
        if may_connect and set(self._slots_to_restart) - links.keys() - self._slots.vacated:
            # Wait for the workers that are not connected. A balancer that has just started does not
            # know yet which of them are only starting.
            return
        for slot in self._slots_to_restart.copy():
            link = links.get(slot)
            if slot not in self._slots.configs:
                self._finish_slot(slot)
            elif link is not None and link.why_no_orders:
                self._finish_slot(slot, link.why_no_orders)
            elif link is not None:
                self._begin_turn(link, "a restart was requested", now)
            elif not (slot in self._slots.vacated or slot in self._slots.restarting):
                self._missed.setdefault(self._slots.addresses[slot], None)
                self._finish_slot(slot, problems.get(slot, "it is not connected"))

    def _recycle(self, limited: list[Link], failing_pools: set[str], now: float) -> None:
        """Restart the remote workers that have reached a limit such as ``max_requests``.

        ``limited`` are the links to the workers that have such a limit. The balancer learns that a
        worker has reached its limit only from the worker's answer to an order. So each worker that
        is not restarted now, and has had requests since its last answer, is sent the order again.
        """
        for link in limited:
            pool = self._pool_of(link.worker.slot)
            is_free = pool not in failing_pools and now >= self._recycle_at.get(pool, 0.0)
            if is_free and (why := link.recycle_reason or (link.answer and link.answer.exceeded)):
                self._begin_turn(link, why, now)
            elif link.is_used:
                self.send_order(link.worker)

    def _may_begin(self, slot: str) -> bool:
        """Return True if no turn is in progress for which this slot's worker must wait."""
        queue = self._queue_of(slot)
        return all(self._queue_of(other) != queue for other in self._turns)

    def _queue_of(self, slot: str) -> tuple[str, bool]:
        """Return the key of the group in which this slot's worker waits for its turn. Workers with
        the same key restart one at a time.

        Each pool has two groups: the workers that have missed a restart, and all others. A worker
        that has missed a restart gets no requests until its turn is over, so it should not wait
        while another worker finishes a long job.
        """
        return self._pool_of(slot), self._slots.addresses[slot] in self._missed

    def _begin_turn(self, link: Link, why: str, now: float) -> None:
        if self._may_begin(link.worker.slot):
            self._turns[link.worker.slot] = Turn(link.worker, why, now)

    def _advance(self, slot: str, link: Link | None, cannot_start: bool, now: float) -> None:
        """Take the next step of a worker's restart, if that step is due. ``link`` leads to the
        slot's ready worker, old or new. It is None while the slot has no ready worker."""
        turn, config = self._turns[slot], self._slots.configs.get(slot)
        if config is None:  # the slot was removed
            del self._turns[slot]
            return
        worker, answer = None, None
        if link is not None:
            # A restart is complete when the new process has answered an order. A process whose
            # supervisor takes no orders will never answer, so an empty answer stands in for it.
            worker, answer = link.worker, Answer() if link.why_no_orders else link.answer
        limits = config.strict_recycling, config.stop_grace_s, config.startup_timeout_s
        has_moved = turn.advance(Slot(worker, answer, cannot_start, *limits), now)
        if turn.step is Step.DROPPED:
            del self._turns[slot]
        elif turn.step in (Step.DONE, Step.FAILED):
            self._end_turn(slot, now)
        elif link is not None and turn.step is not Step.FINISHING:
            # Repeat the order, to learn which step of its restart the worker has reached.
            self.send_order(link.worker)
        elif link is not None and has_moved:
            self._log("info", slot, f"finishes its requests, then restarts: {turn.why}")
            link.restarts_at_release = True
            self._transport.emit(ev.SlotVacated(link.worker))

    def _end_turn(self, slot: str, now: float) -> None:
        turn = self._turns.pop(slot)
        is_for_command = slot in self._slots_to_restart and turn.began_at >= self._asked_at
        if turn.trouble:
            self._recycle_at[self._pool_of(slot)] = now + RETRY_S
        if is_for_command and turn.trouble:
            self._end_command(slot, turn.trouble)
        elif is_for_command:
            self._finish_slot(slot)
        elif turn.trouble:
            text = f"cannot be restarted ({turn.trouble}); the reason for the restart: {turn.why}"
            self._log("error", slot, text)
        self._let_serve(slot, turn.trouble)

    def _finish_slot(self, slot: str, why_skipped: str = "") -> None:
        """Remove a slot from the command's list. End the command if that was the last slot."""
        self._slots_to_restart.remove(slot)
        if why_skipped:
            self._skipped[slot] = why_skipped
        if not self._slots_to_restart:
            self._end_command("", "")

    def _end_command(self, slot: str, trouble: str) -> None:
        self._slots_to_restart = []
        self._launcher.send(
            {
                "op": "restarted",
                "since": self._since,
                "left_out": self._skipped,
                "slot": slot,
                "trouble": trouble,
            }
        )

    def _log(self, level: str, slot: str, text: str) -> None:
        fields = {"event": LogEvent.RESTART, "worker": slot}
        self._launcher.log([LogMessage(level, f"worker {slot} {text}", fields)])


def _may_need_recycling(link: Link) -> bool:
    is_limited = link.answer is None or link.answer.is_limited
    return not link.why_no_orders and (is_limited or bool(link.recycle_reason))
