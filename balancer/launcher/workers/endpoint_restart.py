"""Have the balancer restart the workers at endpoints, once the local workers are replaced.

The launcher cannot restart a worker that it has not started. If the worker uses a key file, the
balancer can order its supervisor to restart it. Other workers are left out of the restart.
"""

from collections.abc import Callable
from time import monotonic

from balancer.launcher.context import LauncherContext
from balancer.protocol.control.balancer_protocol import NO_SUPERVISOR, EndpointsRestarted
from balancer.system.process.event_loop import ResettableTimer

REPEAT_S = 0.2


def describe_failed_restart(trouble: str) -> str:
    return (
        f"cannot be restarted ({trouble}); the remaining restarts are cancelled, and running "
        "workers keep serving: correct the error, then restart again"
    )


class EndpointRestart:
    """The state of the latest restart of workers at endpoints. If a restart is requested while
    another is under way, the two are merged.
    """

    def __init__(self, context: LauncherContext, must_wait: Callable[[], object]) -> None:
        self.since = 0.0
        self.pending: list[str] = []
        self.failure = ""
        self.left_out: dict[str, str] = {}
        """By worker name: the reason why that worker is left out of the restart."""
        self.why_no_orders: dict[str, str] = {}
        """By worker name: why the balancer cannot order a restart of that worker, or "" if it can.
        The balancer reports this each time that a worker becomes ready.
        """
        self._context = context
        self._must_wait = must_wait
        self._timer = ResettableTimer(context.loop)

    @property
    def slots(self) -> list[str]:
        pools = map(self._context.endpoints.apply, self._context.config.pools)
        return [slot for pool in pools for slot in pool.endpoint_slots]

    @property
    def note(self) -> str:
        """A suffix for a command's reply that names the workers which were left out, and why."""
        return "".join(f"; left out {slot} ({why})" for slot, why in self.left_out.items())

    def request(self, slots: list[str]) -> int:
        """Begin to restart these workers. Leave out the workers that are known not to accept a
        restart order. Return how many workers will be restarted.
        """
        if self.pending and not slots:
            return 0
        why = (
            self.why_no_orders if self._context.config.key else dict.fromkeys(slots, NO_SUPERVISOR)
        )
        self.since, self.failure = monotonic(), ""
        self.left_out = {slot: why[slot] for slot in slots if why.get(slot)}
        wanted = [slot for slot in slots if slot not in self.left_out]
        self.pending = list(dict.fromkeys([*self.pending, *wanted]))
        self._send()
        return len(wanted)

    def cancel(self, failure: str) -> None:
        if self.pending:
            self.pending, self.failure = [], failure

    def _send(self) -> None:
        """Send the balancer the restart command, unless it must still wait for the local workers.
        Repeat this until the result arrives, because a balancer that is restarted meanwhile would
        not know of the command.
        """
        if self.pending:
            self._timer.set(REPEAT_S, self._send)
        if self.pending and not self._must_wait():
            self._context.send_to_balancer(
                {"op": "restart", "since": self.since, "slots": self.pending}
            )

    def on_result(self, result: EndpointsRestarted) -> None:
        if result["since"] != self.since:
            return
        pending, self.pending = self.pending, []
        self.left_out |= result["left_out"]
        if result["trouble"]:
            self.failure = f"{result['slot']} {describe_failed_restart(result['trouble'])}"
            self._context.log(self.failure + self.note, "error", cancelled=pending)
        else:
            self._context.log(f"the restart of the endpoints is complete{self.note}")
