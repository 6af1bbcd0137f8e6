"""Hold the state of ``top`` and update it from replies, events and keys. Performs no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from balancer.protocol.control.channel import Message
from balancer.protocol.control.chart_points import ChartPoints
from balancer.protocol.control.log_events import RecentEvents

EVENTS_MAX = 100
SILENCE_S = 2.5
"""How long a status request may take before ``top`` shows "no answer". The cluster's parent process
replies within a second, even if the balancer process does not respond."""
NOTICE_S = 12.0
_FAR = 1_000_000

COMMANDS = {"u": "ready"}
"""The keys that send a command for the selected worker without asking, each with its command."""
COMMANDS_TO_CONFIRM = {"d": "drain", "r": "restart", "x": "kill", "K": "kill"}
"""The keys whose command for the selected worker the user must confirm, each with its command."""
PAGE = 10
STEPS = {"up": -1, "k": -1, "down": 1, "j": 1, "pageup": -PAGE, "pagedown": PAGE}
STEPS |= {"home": -_FAR, "end": _FAR}
"""How far each key moves the selection."""


@dataclass(frozen=True, slots=True)
class Command:
    """An action such as a restart, which the user has chosen for one worker in ``top``."""

    op: str
    worker: str
    pid: int | None = None
    """The process that a kill is meant for."""

    @property
    def message(self) -> Message:
        process = {"pid": self.pid} if self.pid else {}
        return {"op": self.op, "worker": self.worker, **process, "by": "top"}


@dataclass(frozen=True, slots=True)
class Notice:
    """A message to the user, shown at the bottom of the screen for a few seconds."""

    text: str
    at: float
    kind: str = "plain"
    """``plain``, ``done`` or ``error``."""


class Model:
    """The state of ``top``. Callers pass the current time, so the model needs no clock."""

    def __init__(self, name: str, interval_s: float) -> None:
        self.name = name
        self.interval_s = interval_s
        self.status: Message | None = None
        """The last status, or None without a connection to a cluster."""
        self.history = ChartPoints()
        self.events = RecentEvents(EVENTS_MAX)
        self.selected = ""
        """The name of the selected worker."""
        self.selected_place = 0
        """The index of the selected worker."""
        self.unconfirmed: Command | None = None
        """The command for which the screen is asking "yes or no", or None. It is sent if the user
        presses y."""
        self.is_help_shown = False
        self.has_quit = False
        self.ended_at: float | None = None
        """When the connection to the cluster was lost, to show how long ago the cluster ended. None
        while connected, and if no cluster has been seen yet."""
        self._requested_at: float | None = None
        self._unanswered: Command | None = None
        """The command that has been sent to the cluster and not answered yet."""
        self._notice: Notice | None = None

    # --- state ------------------------------------------------------------------------------------

    @property
    def workers(self) -> Sequence[Mapping[str, Any]]:
        return self.status["workers"] if self.status else ()

    @property
    def is_waiting(self) -> bool:
        """True while the cluster has not answered the latest query for its status."""
        return self._requested_at is not None

    def silent_s(self, now: float) -> float | None:
        """Return for how many seconds the cluster has left a status query unanswered, or None
        unless that is longer than SILENCE_S."""
        silence_s = 0.0 if self._requested_at is None else now - self._requested_at
        return silence_s if silence_s > SILENCE_S else None

    def notice(self, now: float) -> Notice | None:
        """Return the temporary message to show at the bottom of the screen now, if any."""
        fresh = self._notice is not None and now - self._notice.at < NOTICE_S
        return self._notice if fresh or self._unanswered else None

    # --- connection and messages ------------------------------------------------------------------

    def on_connected(self) -> None:
        """Reset the state for a new connection. The events are cleared, because the cluster sends
        its recent events again on each connection."""
        self.events = RecentEvents(EVENTS_MAX)
        self.ended_at = self._requested_at = None

    def on_status_requested(self, now: float) -> None:
        """Record when the status was requested, unless an earlier request is still open."""
        if self._requested_at is None:
            self._requested_at = now

    def on_disconnected(self, now: float) -> None:
        """Handle a lost connection, or a failed attempt to connect."""
        if self.status is not None:
            self.ended_at = now
        if self._unanswered is not None:
            command, self._unanswered = self._unanswered, None
            self._show_notice(
                now,
                f"the cluster ended before it answered '{command.op} {command.worker}'",
                "error",
            )
        self.status = self._requested_at = self.unconfirmed = None

    def on_message(self, now: float, message: Message) -> None:
        """Handle a message from the cluster: a status, an event or the result of a command."""
        match message:
            case {"op": "status", "workers": _}:
                self._on_status(now, message)
            case {"op": "event", "is_repeat": True}:
                # Requests that fail together on one worker cause the same event, once for each
                # request. Only the event of the first request is shown.
                pass
            case {"op": "event"}:
                self.events.append(message)
            case {"error": error}:
                self._unanswered = None
                self._show_notice(now, str(error), "error")
            case {"did": did}:
                self._unanswered = None
                self._show_notice(now, str(did), "done")

    def _on_status(self, now: float, status: Message) -> None:
        self.status, self._requested_at = status, None
        self.history.add_status(now, status)
        names = [worker["name"] for worker in status["workers"]]
        if self.selected in names:
            self.selected_place = names.index(self.selected)
        else:
            self._select(self.selected_place)

    # --- keys -------------------------------------------------------------------------------------

    def on_key(self, now: float, key: str) -> Command | None:
        """Handle a key press. Return the command to send to the cluster, if any."""
        self._notice = self._notice if self._unanswered else None
        if self.unconfirmed is not None:
            return self._confirm(now, key)
        if self.is_help_shown:
            self.is_help_shown = False
        elif key in COMMANDS_TO_CONFIRM:
            self.unconfirmed = self._command(now, COMMANDS_TO_CONFIRM[key])
        elif key in COMMANDS:
            return self._send(now, self._command(now, COMMANDS[key]))
        elif key in STEPS:
            self._select(self.selected_place + STEPS[key])
        else:
            self.is_help_shown = key == "?"
            self.has_quit = key == "q"
        return None

    def _confirm(self, now: float, key: str) -> Command | None:
        command, self.unconfirmed = self.unconfirmed, None
        if command is not None and key == "y":
            return self._send(now, command)
        self._show_notice(now, "cancelled")
        return None

    def _command(self, now: float, op: str) -> Command | None:
        if self.workers:
            worker = self.workers[self.selected_place]
            pid = (*worker["old_pids"], worker["pid"])[0] if op == "kill" else None
            return Command(op, self.selected, pid)
        self._show_notice(now, f"there is no worker to {op}")
        return None

    def _send(self, now: float, command: Command | None) -> Command | None:
        if command is not None:
            self._unanswered = command
            self._show_notice(now, f"{command.op} {command.worker} …")
        return command

    def _select(self, place: int) -> None:
        self.selected_place = max(0, min(place, len(self.workers) - 1))
        self.selected = self.workers[self.selected_place]["name"] if self.workers else ""

    def _show_notice(self, now: float, text: str, kind: str = "plain") -> None:
        self._notice = Notice(text, now, kind)
