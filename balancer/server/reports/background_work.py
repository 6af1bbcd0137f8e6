"""Log why an idle worker is not stopped.

A pool with a range of workers, such as ``1..8``, stops those that stay idle. But it keeps a worker
that has background work, such as a running thread.
"""

from balancer.control.log_events import LogEvent
from balancer.core.events import IdleAnswered
from balancer.server.reports.log_messages import LogMessage, shortened
from balancer.text.printable_text import printable_line


class BackgroundWork:
    """Creates the log message about a worker's background work. The balancer asks an idle worker
    again and again, but each worker process gets only one message."""

    def __init__(self) -> None:
        self._reported: dict[str, int] = {}
        """For each worker's name (slot): the number (incarnation) of its latest process that a
        message was created for."""

    def messages(self, event: IdleAnswered) -> list[LogMessage]:
        """Return the log message about the background work that a worker has reported. The list is
        empty if the worker has no such work, or if its process already had a message."""
        slot = event.worker.slot
        if not event.background_work or self._reported.get(slot) == event.worker.incarnation:
            return []
        self._reported[slot] = event.worker.incarnation
        work = printable_line(shortened(event.background_work))
        text = f"worker {slot} stays although it is idle: it has background work ({work})"
        return [LogMessage("info", text, {"event": LogEvent.BACKGROUND_WORK, "worker": slot})]
