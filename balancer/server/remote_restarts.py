"""Restart remote workers through their supervisors: on request, or at the limits of their pool.

In each pool, one worker at a time has its turn. A turn has three steps:

1. The supervisor tests the import of its code, while the worker serves.
2. The core vacates the slot: the worker finishes its requests, and gets no new ones.
3. The core releases the worker, and the last message on its link is the order to restart. The turn
   ends when the next process is ready.
"""

import math
from dataclasses import dataclass
from time import monotonic

from balancer.config.options import PROCESS_LIMITS
from balancer.control.balancer_protocol import RestartEndpoints
from balancer.core.events import SlotVacated, WorkerId
from balancer.server.endpoint_slots import EndpointSlots
from balancer.server.launcher_channel import LauncherChannel
from balancer.server.links.link import Link
from balancer.server.links.loss_causes import LossCause
from balancer.server.reports.log_messages import LogMessage
from balancer.server.transport import Transport
from balancer.wire.supervisor_messages import Order

CHECK_INTERVAL_S = 0.1
CONNECT_GRACE_S = 3.0
"""A restart waits this long for workers that are not connected, as after ``endpoints``."""
RETRY_S = 10.0
"""The pause after a recycling has failed, and how much longer than startup_timeout a restart waits
for a worker that could not start before. Its supervisor tries again within 6 s."""


@dataclass(slots=True)
class Turn:
    """The restart of one worker."""

    slot: str
    why: str
    began_at: float
    """As a text, this names the test of the import."""
    vacated: Link | None = None
    """The link of the old process, from step 2 on."""
    ends_at: float = math.inf
    """The limit of step 3. The supervisor limits step 1, and requests have limits of their own."""


class RemoteRestarts:
    """Tells supervisors the limits of their pools, and has their workers restarted in turn."""

    def __init__(
        self, transport: Transport, slots: EndpointSlots, launcher: LauncherChannel
    ) -> None:
        self._transport = transport
        self._slots = slots
        self._launcher = launcher
        self._turns: dict[str, Turn] = {}
        """By pool."""
        self._waits_since = 0.0
        """Since when the command has waited for a worker that starts outside its turn."""
        self._since = self._asked_at = 0.0
        """When the launcher has got the latest command, and when it has passed it on."""
        self._due: list[str] = []
        """The slots that the command must still restart."""
        self._left_out: dict[str, str] = {}
        self._recycle_at: dict[str, float] = {}
        """By pool: when to try again, after a recycling has failed."""
        self._unlimited: set[tuple[str, str]] = set()
        """Each address with the limits of which the log has said that they do not hold."""
        self._is_checking = False

    def begin(self, command: RestartEndpoints) -> None:
        """Restart the command's workers, and then report to the launcher."""
        if command["since"] != self._since:
            self._since, self._asked_at = command["since"], monotonic()
            self._due, self._left_out = command["slots"], {}
            self._waits_since = self._asked_at
            self._check_soon()

    def send_order(self, worker: WorkerId) -> None:
        """Send a worker at an endpoint its limits, and the test of its turn. If it takes no orders,
        log that the limits do not hold."""
        link = self._transport.links.open.get(worker)
        config = self._slots.configs.get(worker.slot)
        if link is None or config is None or link.restarts_at_release:
            return
        limits = config.max_requests or 0, config.max_rss_bytes or 0, config.memory_limit_bytes or 0
        if not link.why_no_orders:
            turn = self._turns.get(self._slots.pools[worker.slot].name)
            is_tested = turn is not None and turn.slot == worker.slot and turn.vacated is None
            test = str(turn.began_at) if turn and is_tested else ""
            link.send_order(Order(*limits, test, float(config.startup_timeout_s)))
            self._transport.links.needs_check[link] = None
            self._check_soon()
            return
        names = " and ".join(name for name, one in zip(PROCESS_LIMITS, limits, strict=True) if one)
        if names and (link.target.configured_address, names) not in self._unlimited:
            self._unlimited.add((link.target.configured_address, names))
            self._log("warning", worker.slot, f"runs without {names}: {link.why_no_orders}")

    def _check_soon(self) -> None:
        if not self._is_checking:
            self._is_checking = True
            self._transport.after(CHECK_INTERVAL_S, self._check)

    def _check(self) -> None:
        self._is_checking = False
        links = self._slots.ready_links()
        problems = self._transport.links.endpoints.problems()
        failing = {slot for slot, why in problems.items() if why is LossCause.CANNOT_START}
        for pool, turn in list(self._turns.items()):
            self._advance(pool, turn, links.get(turn.slot), turn.slot in failing)
        self._slots.set_vacated({turn.slot for turn in self._turns.values() if turn.vacated})
        # Code that passes the test and cannot start is to take down only one worker.
        if not self._awaits_start(problems):
            self._follow_command(links, problems)
        limited = [one for one in links.values() if one.answer is None or one.answer.is_limited]
        limited = [one for one in limited if not one.why_no_orders]
        self._recycle(limited, {self._slots.pools[slot].name for slot in failing})
        if self._turns or self._due or limited:
            self._check_soon()

    def _awaits_start(self, problems: dict[str, str]) -> bool:
        """Return True while a worker of the command starts outside its turn, as after a death or a
        restart of the balancer. End the command if it does not get ready."""
        starting = (LossCause.CANNOT_START, LossCause.NO_HANDSHAKE)
        waiting = (one for one in self._due if one not in self._slots.vacated)
        slot = next((one for one in waiting if problems.get(one) in starting), "")
        config = self._slots.configs.get(slot)
        if config is None:
            self._waits_since = monotonic()
        elif monotonic() > self._waits_since + RETRY_S + config.startup_timeout_s:
            self._end_command(slot, problems[slot])
        return config is not None

    def _follow_command(self, links: dict[str, Link], problems: dict[str, str]) -> None:
        may_connect = monotonic() < self._asked_at + CONNECT_GRACE_S
        if may_connect and set(self._due) - links.keys() - self._slots.vacated:
            return  # a new balancer does not know yet which workers are starting
        for slot in self._due.copy():
            link = links.get(slot)
            if slot not in self._slots.configs:
                self._cross_off(slot)
            elif link is not None and link.why_no_orders:
                self._cross_off(slot, link.why_no_orders)
            elif link is not None:
                self._begin_turn(link, "restart asked for")
            elif not (slot in self._slots.vacated or slot in self._slots.restarting):
                self._cross_off(slot, problems.get(slot, "it is not connected"))

    def _recycle(self, limited: list[Link], failing_pools: set[str]) -> None:
        for link in limited:
            pool = self._slots.pools[link.worker.slot].name
            is_free = pool not in failing_pools and monotonic() >= self._recycle_at.get(pool, 0.0)
            if link.answer is not None and link.answer.exceeded and is_free:
                self._begin_turn(link, link.answer.exceeded)
            elif link.is_used:
                self.send_order(link.worker)

    def _begin_turn(self, link: Link, why: str) -> None:
        turn = Turn(link.worker.slot, why, monotonic())
        self._turns.setdefault(self._slots.pools[turn.slot].name, turn)

    def _advance(self, pool: str, turn: Turn, link: Link | None, cannot_start: bool) -> None:
        """Take the next step of a turn, if it is due. ``link`` is that of the ready worker."""
        config = self._slots.configs.get(turn.slot)
        answer = None if link is None else link.answer
        if config is None or (link is None and turn.vacated is None):
            del self._turns[pool]  # a command waits for the lost worker, or leaves it out
        elif link is not None and link is turn.vacated:
            turn.ends_at = monotonic() + config.stop_grace_s + config.startup_timeout_s
        elif answer is not None and answer.tested == str(turn.began_at) and answer.error:
            self._end_turn(pool, answer.error)
        elif link is not None and answer is not None and answer.tested == str(turn.began_at):
            # This is also the case if the old process is back, because its last order was lost.
            self._log("info", turn.slot, f"finishes its requests, then restarts: {turn.why}")
            turn.vacated = link
            turn.ends_at = monotonic() + config.stop_grace_s + config.startup_timeout_s
            link.restarts_at_release = True
            self._transport.emit(SlotVacated(link.worker))
        elif link is not None and turn.vacated is not None and (answer or link.why_no_orders):
            self._end_turn(pool)
        elif cannot_start:
            self._end_turn(pool, LossCause.CANNOT_START)
        elif monotonic() > turn.ends_at:
            self._end_turn(
                pool, f"not ready within startup_timeout ({config.startup_timeout_s:g} s)"
            )
        elif link is not None:
            self.send_order(link.worker)

    def _end_turn(self, pool: str, trouble: str = "") -> None:
        turn = self._turns.pop(pool)
        is_for_command = turn.slot in self._due and turn.began_at >= self._asked_at
        if trouble:
            self._recycle_at[pool] = monotonic() + RETRY_S
        if is_for_command and trouble:
            self._end_command(turn.slot, trouble)
        elif is_for_command:
            self._cross_off(turn.slot)
        elif trouble:
            self._log("error", turn.slot, f"cannot be restarted ({trouble}): {turn.why}")

    def _cross_off(self, slot: str, why_left_out: str = "") -> None:
        self._due.remove(slot)
        if why_left_out:
            self._left_out[slot] = why_left_out
        if not self._due:
            self._end_command("", "")

    def _end_command(self, slot: str, trouble: str) -> None:
        self._due = []
        self._launcher.send(
            {
                "op": "restarted",
                "since": self._since,
                "left_out": self._left_out,
                "slot": slot,
                "trouble": trouble,
            }
        )

    def _log(self, level: str, slot: str, text: str) -> None:
        fields = {"event": "restart", "worker": slot}
        self._launcher.log([LogMessage(level, f"worker {slot} {text}", fields)])
