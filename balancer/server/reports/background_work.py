"""Tell the log why an idle worker of a pool with a range is not stopped."""

from balancer.core.events import IdleAnswered
from balancer.server.reports.log_messages import LogMessage, shortened
from balancer.text.printable_text import printable_line


class BackgroundWork:
    """Makes one message for each worker process, although the core asks it again and again."""

    def __init__(self) -> None:
        self._reported: dict[str, int] = {}
        """By slot: the incarnation of the last process that has had its message."""

    def messages(self, event: IdleAnswered) -> list[LogMessage]:
        """Return the message about the background work that a worker names, unless it had one."""
        slot = event.worker.slot
        if not event.background_work or self._reported.get(slot) == event.worker.incarnation:
            return []
        self._reported[slot] = event.worker.incarnation
        work = printable_line(shortened(event.background_work))
        text = f"worker {slot} stays although it is idle: it has background work ({work})"
        return [LogMessage("info", text, {"event": "background_work", "worker": slot})]
