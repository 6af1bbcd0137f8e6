"""Have the balancer restart the workers at endpoints, once the local workers are replaced."""

from collections.abc import Callable
from time import monotonic

from balancer.control.balancer_protocol import NO_SUPERVISOR, EndpointsRestarted
from balancer.launcher.context import LauncherContext
from balancer.process.event_loop import ResettableTimer

REPEAT_S = 0.2


def describe_failed_restart(trouble: str) -> str:
    return (
        f"cannot be restarted ({trouble}); the remaining restarts are cancelled, and running "
        "workers keep serving: correct the error, then restart again"
    )


class EndpointRestart:
    """The latest restart of workers at endpoints. It takes in an earlier one that is under way."""

    def __init__(self, context: LauncherContext, must_wait: Callable[[], object]) -> None:
        self.since = 0.0
        self.pending: list[str] = []
        self.failure = ""
        self.left_out: dict[str, str] = {}
        """Why these workers are not restarted."""
        self.why_no_orders: dict[str, str] = {}
        """By slot: what the balancer has said of its latest worker."""
        self._context = context
        self._must_wait = must_wait
        self._timer = ResettableTimer(context.loop)

    @property
    def slots(self) -> list[str]:
        pools = map(self._context.endpoints.apply, self._context.config.pools)
        return [slot for pool in pools for slot in pool.endpoint_slots]

    @property
    def note(self) -> str:
        """The end of a command's reply, which names the workers that were left out."""
        return "".join(f"; left out {slot} ({why})" for slot, why in self.left_out.items())

    def request(self, slots: list[str]) -> int:
        """Restart these workers. Return how many of them may have a supervisor that does so."""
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
        """Send the command until it is answered, because a new balancer does not know it."""
        if self.pending:
            self._timer.set(REPEAT_S, self._send)
        if self.pending and not self._must_wait():
            self._context.send_to_balancer(
                {"op": "restart", "since": self.since, "slots": self.pending}
            )

    def on_result(self, result: EndpointsRestarted) -> None:
        if result["since"] != self.since:
            return
        self.pending = []
        self.left_out |= result["left_out"]
        if result["trouble"]:
            self.failure = f"{result['slot']} {describe_failed_restart(result['trouble'])}"
        text = self.failure or "the restart of the endpoints is complete"
        self._context.log(text + self.note, "error" if self.failure else "info")
