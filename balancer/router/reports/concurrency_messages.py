"""The log messages about workers that run several requests at once (``--concurrency``).

The hint that recommends this option, when streamed results occupy all workers, is here too.

When such a worker dies, all its requests fail together. The log reports the death only for the
first request, and says how many more requests have failed with it. Each of those gets a line of its
own only if it fails again or ends with an error. A streamed result that the death has cut off gets
no line of its own. The ``trace`` command and the access log show every request.
"""

from dataclasses import replace

from balancer.config.cluster import Config
from balancer.protocol.control.log_events import LogEvent
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.core.pools.pool import Pool
from balancer.router.reports.log_messages import LogMessage
from balancer.system.text.advice import fix_for_blocked_loop, fix_for_hang
from balancer.system.text.number_format import log_duration, plural


def cancelled(action: act.Cancel, request: str, is_deadlocked: bool, usual_fix: str) -> LogMessage:
    slot = action.worker.slot
    fix = fix_for_hang(action.task_timeout_s, is_deadlocked, usual_fix)
    text = f"request {request} hangs in {slot} and is cancelled; {fix}"
    return LogMessage(
        "warning", text, {"event": LogEvent.CANCELLED, "worker": slot, "request": request}
    )


def not_cancelled(slot: str, request: str) -> LogMessage:
    text = (
        f"worker {slot} cannot cancel request {request}, which runs in a thread or ignores the "
        "cancellation: a new process replaces the worker, and the old one is killed when its other "
        "requests have ended"
    )
    fields = {"event": LogEvent.NOT_CANCELLED, "worker": slot, "request": request}
    return LogMessage("warning", text, fields)


def blocked(event: ev.WorkerBlocked, request: str | None, option: str) -> LogMessage:
    slot = event.worker.slot
    blocker = f" by request {request}" if request else ""
    text = (
        f"the event loop of {slot} has been blocked{blocker} for {log_duration(event.blocked_s)}: "
        f"the worker gets no requests until the loop runs again; {fix_for_blocked_loop(option)}"
    )
    return LogMessage(
        "warning", text, {"event": LogEvent.BLOCKED, "worker": slot, "request": request}
    )


def still_blocked(slot: str) -> LogMessage:
    text = (
        f"the event loop of {slot} is still blocked: a new process replaces the worker, and the "
        "old one is killed when its requests reach their time limits"
    )
    return LogMessage(
        "warning", text, {"event": LogEvent.NOT_CANCELLED, "worker": slot, "request": None}
    )


def unblocked(slot: str) -> LogMessage:
    text = f"the event loop of {slot} runs again"
    return LogMessage("info", text, {"event": LogEvent.UNBLOCKED, "worker": slot})


def with_neighbours(message: LogMessage, count: int) -> LogMessage:
    """Return the message about a failed attempt, extended by ``count``: the number of other
    requests in the same worker process that have failed in the same way."""
    if not count:
        return message
    text = f"{message.text}; the same failure hit {plural(count, 'more request')}"
    return replace(message, text=text, fields={**message.fields, "neighbours": count})


def streams_ended(slot: str, fix: str) -> LogMessage:
    text = (
        f"an old process of {slot} has to stop, so its open streams are cut off; if they must "
        f"finish, {fix}"
    )
    return LogMessage("warning", text, {"event": LogEvent.STREAMS_ENDED, "worker": slot})


def held_by_streams(pool: Pool, config: Config) -> LogMessage:
    if pool.concurrency > 1:
        fix = f"raise {config.where_to_set('concurrency')} above {pool.concurrency}, or add workers"
    else:
        option = config.where_to_set("concurrency", to="N")
        fix = f"set {option}, so that each worker takes N requests at once"
    text = f"requests wait because streams occupy all workers of pool '{pool.name}': {fix}"
    return LogMessage("warning", text, {"event": LogEvent.HELD_BY_STREAMS, "pool": pool.name})
