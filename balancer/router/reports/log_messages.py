"""The log messages and events about requests and workers: their text and their rate limit.

Besides the log, messages can go to *event subscribers*: programs such as the ``top`` command, which
follow the cluster's events live.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

from balancer.protocol.control.log_events import LogEvent, is_of_request, stop_ran_out_of_time
from balancer.protocol.net.delivery import Delivery, describe_end_of_time, describe_stall
from balancer.protocol.vocabulary import (
    STATUS,
    TRIED_MAX,
    AttemptFailure,
    FailedAttempt,
    Reason,
    WorkerReply,
)
from balancer.router.core import actions as act
from balancer.router.links.loss_causes import LossCause
from balancer.router.reports.app_statuses import AppReply, shown_status
from balancer.system.text.advice import OWN_POOL, WhereToSet
from balancer.system.text.number_format import log_duration, plural
from balancer.system.text.printable_text import printable_line

ERROR_CHARACTERS_MAX = 500
HANDLER_ERROR, APP_ERROR = "handler_error", "app_error"
_FAILURE_TEXT = {
    AttemptFailure.DIED: "lost {}, which died after",
    AttemptFailure.TIMEOUT: "got no reply from {} within",
    AttemptFailure.GARBLED: "got an invalid reply from {} after",
    AttemptFailure.UNDELIVERED: "did not reach {} after",
    AttemptFailure.RETRY: "was postponed by {} (its handler raised Retry) after",
    AttemptFailure.EMPTY: "got an empty reply from {} after",
}
_WHAT_WORKER_DID = {
    AttemptFailure.DIED: "died",
    AttemptFailure.TIMEOUT: "timed out",
    AttemptFailure.GARBLED: "sent an invalid reply",
    AttemptFailure.UNDELIVERED: "was not reached",
    AttemptFailure.RETRY: "asked for a later attempt",
    AttemptFailure.EMPTY: "sent an empty reply",
    AttemptFailure.HEDGED: "was slow",
}
"""For each way in which an attempt can end: the words that follow the worker's name in a list of a
request's attempts."""


@dataclass(frozen=True, slots=True)
class LogMessage:
    """One message for the log. ``text`` is for people, and ``fields`` has the same facts for
    programs. A message whose fields include ``event`` also goes to the subscribers of the cluster's
    events, such as ``top``."""

    level: str
    text: str
    fields: dict[str, Any]
    is_logged: bool = True
    """False if the message is for event subscribers only."""

    @property
    def is_about_workers(self) -> bool:
        """Return True for an event that does not come for every request."""
        return "event" in self.fields and not is_of_request(self.fields)


_NO_FAILURES = {AttemptFailure.EMPTY, AttemptFailure.HEDGED}
LINES_PER_SECOND = 50
LINES_BURST = 200
UNLOGGED_REFUSALS = {Reason.MALFORMED, Reason.TOO_LARGE, Reason.QUEUE_FULL}
"""The reasons for refusing a request that are logged only with ``--access-log``. A client can cause
any number of such refusals, and would otherwise flood the log."""


def has_trouble(answer: act.Answer) -> bool:
    """Return True if a worker failed on this request before it was answered. An empty reply does
    not count as a failure, and neither does a hedge, in which a slow request is also sent to a
    second worker."""
    return any(failed.why not in _NO_FAILURES for failed in answer.tried)


class Throttle:
    """Limits the rate of log messages with a token bucket. It counts the messages that it
    suppresses, so that their number can be logged with the next message that passes."""

    def __init__(self) -> None:
        self._tokens = float(LINES_BURST)
        self._at: float | None = None
        self._suppressed = 0

    def admit(self, now: float) -> int | None:
        """Apply the rate limit to one log message. Return None if it must be suppressed, else the
        number of messages suppressed since the last one."""
        elapsed_s = now - self._at if self._at is not None else 0.0
        self._at = now
        self._tokens = min(LINES_BURST, self._tokens + elapsed_s * LINES_PER_SECOND)
        # Once messages have been suppressed, wait until the tokens for a full second are available.
        # Otherwise every second line of the log would only report a number of suppressed messages.
        if self._tokens < (LINES_PER_SECOND if self._suppressed else 1):
            self._suppressed += 1
            return None
        self._tokens -= 1
        return self.take_suppressed()

    def take_suppressed(self) -> int:
        """Return the number of suppressed messages that were not reported yet, and reset it."""
        suppressed, self._suppressed = self._suppressed, 0
        return suppressed


def failed_attempt(
    name: str,
    action: act.AttemptFailed,
    following: Sequence[act.Action],
    *,
    is_logged: bool,
    restarts: bool = True,
) -> LogMessage:
    """Return the log message for a failed attempt at a request. ``following`` has the balancer's
    next actions, from which the message tells whether the request went to another worker.
    ``restarts`` is False if the cluster does not replace dead workers (``--no-restart``). The
    message then does not say that the request waits for a worker, because none may come."""
    slot, why = action.worker.slot, action.why
    text = f"request {name} {_FAILURE_TEXT[why].format(slot)} {log_duration(action.took_s)}"
    if action.why_invalid:
        text += f" ({action.why_invalid})"
    for next_action in _forwards_in(following):
        if next_action.request == action.request:
            text += f"; forwarded to {next_action.worker.slot} (attempt {next_action.attempt})"
            break
    else:
        is_over = any(
            isinstance(a, act.Refuse | act.Answer) and a.request == action.request
            for a in following
        )
        if not (is_over or action.is_ending):
            if action.has_other_attempt:
                text += "; another worker is still running it"
            elif restarts:
                text += "; waiting for a worker"
    fields = {"event": LogEvent.TRY_FAILED, "request": name, "worker": slot, "why": why.value}
    level = "info" if why is AttemptFailure.EMPTY else "warning"
    return LogMessage(level, text, {**fields, "ms": ms(action.took_s)}, is_logged)


def answered(name: str, action: act.Answer, took_s: float, *, is_logged: bool) -> LogMessage:
    """Return the log message for a worker's reply. Event subscribers get it, too, if the reply is
    an error or if earlier attempts failed."""
    slot, reply, reason = action.worker.slot, action.reply, reason_of(action.reply)
    status = shown_status(reply)
    result = f"{status} {reason}".rstrip()
    text = f"request {name} answered {result} by {slot} in {log_duration(took_s)}"
    fields: dict[str, Any] = {"request": name, "worker": slot, "status": status}
    fields |= {"reason": reason, "attempts": action.attempts, "ms": ms(took_s)}
    fields["tried"] = _tried(action.tried)
    if action.tried:
        of_all = f" of {action.attempts}" if action.attempt < action.attempts else ""
        text += f", attempt {action.attempt}{of_all} after {_format_attempts(action.tried)}"
        is_hedge = all(one.why is AttemptFailure.HEDGED for one in action.tried)
        fields = {"event": LogEvent.HEDGED if is_hedge else LogEvent.FAILED_OVER, **fields}
    if not reason:
        return LogMessage("info", text, fields, is_logged)
    error = shortened(reply.error)
    fields = {**fields, "event": LogEvent(reason), "error": error}
    if reason == APP_ERROR:
        # A framework turns a view's exception into a response, so the balancer never sees it.
        error = (
            f"look for the cause in the output of {slot} in the cluster's log, or in the "
            "application's own log"
        )
    text += f": {printable_line(error)}"
    return LogMessage("warning", text, fields, is_logged)


def reason_of(reply: WorkerReply) -> str:
    """Return the short name of the error in a worker's reply, or an empty text for a success. A web
    application's response counts as an error only if its status is 500 or higher."""
    if isinstance(reply, AppReply):
        return APP_ERROR if reply.http_status >= 500 else ""
    if reply.status < 300:
        return ""
    reasons = {500: HANDLER_ERROR, 413: Reason.TOO_LARGE.value}
    return reasons.get(reply.status, Reason.MALFORMED.value)


def shortened(error: str) -> str:
    return error if len(error) <= ERROR_CHARACTERS_MAX else error[:ERROR_CHARACTERS_MAX] + "…"


def refused(name: str, action: act.Refuse, took_s: float, *, is_logged: bool) -> LogMessage:
    status, reason = STATUS[action.reason], action.reason.value
    text = f"request {name} answered {status} {reason} in {log_duration(took_s)}"
    if action.reason is Reason.CLIENT_LIMIT:
        text += ": its client has too many open requests; send fewer at once, or raise client_limit"
    if action.tried:
        count = f"{action.attempts} attempts, ending with " if action.attempts > TRIED_MAX else ""
        text += f", after {count}{_format_attempts(action.tried)}"
        if (exit := action.tried[-1].exit) is not None and exit.where:
            text += f" ({exit.how} {printable_line(exit.where)})"
        # If the handler has raised ``Retry`` in the last attempt, add the exception's message. It
        # might otherwise appear nowhere: the worker does not log it, and with --hide-errors no HTTP
        # client sees it.
        if action.detail and action.tried[-1].why is AttemptFailure.RETRY:
            text += f": {printable_line(shortened(action.detail))}"
    fields = {"event": LogEvent.REFUSED, "request": name, "status": status, "reason": reason}
    fields |= {"attempts": action.attempts, "ms": ms(took_s), "tried": _tried(action.tried)}
    return LogMessage("warning", text, fields, is_logged)


def as_kept(message: LogMessage) -> LogMessage:
    """Mark the message about a request that ``replay`` can run. The launcher adds that command,
    because only it knows how the user starts this program."""
    fields = {**message.fields, "is_kept": True}
    return replace(message, fields=fields) if "request" in fields else message


def dropped(name: str, took_s: float, *, is_cancelled: bool) -> LogMessage:
    """Describe a request that was dropped because its client disconnected or cancelled it."""
    reason = "cancelled it" if is_cancelled else "disconnected"
    text = f"request {name} dropped after {log_duration(took_s)}: its client {reason}"
    return LogMessage("info", text, {"request": name, "ms": ms(took_s)})


def left_with_waiting_requests() -> LogMessage:
    text = (
        "a client has disconnected, so its waiting requests were dropped: a request runs only "
        "while its client stays connected"
    )
    return LogMessage("info", text, {})


def deadlocked(pool: str) -> LogMessage:
    text = (
        f"all workers of pool '{pool}' have called that same pool, so none is free to answer these "
        f"inner calls: {OWN_POOL}"
    )
    return LogMessage("warning", text, {"event": LogEvent.DEADLOCKED, "pool": pool})


def failed_batch(pool: str, size: int, option: str, *, has_died: bool) -> LogMessage:
    """Describe a batch that has timed out, or whose worker has died."""
    if has_died:
        trouble = "has failed because its worker died: if the worker ran out of memory,"
    else:
        trouble = "has timed out: the limit is for the whole batch, so raise the time limit or"
    text = f"a batch of {size} requests in pool '{pool}' {trouble} lower {option}"
    return LogMessage("warning", text, {"event": LogEvent.CLUSTER, "pool": pool})


def batches_of_one(pool: str, option: str) -> LogMessage:
    text = (
        f"pool '{pool}' has a handler with batch(), but each batch has only one request: set "
        f"{option}, for example to 32"
    )
    return LogMessage("warning", text, {"event": LogEvent.BATCHES_OF_ONE, "pool": pool})


def overloaded() -> LogMessage:
    text = (
        "the workers are overloaded: requests that would wait too long get 503; "
        "send fewer requests, or add workers"
    )
    return LogMessage("warning", text, {"event": LogEvent.OVERLOADED})


def failures_of(action: act.WorkerFailing) -> str:
    """Return why a failing worker is to be replaced, as words that can follow the worker's name,
    such as "hung in 3 requests in a row"."""
    if action.has_hung:
        return f"hung in {action.errors} requests in a row"
    return f"failed {action.errors} requests in a row while other workers succeeded or were busy"


def failing(action: act.WorkerFailing) -> LogMessage:
    slot = action.worker.slot
    text = f"worker {slot} {failures_of(action)}: "
    if action.is_repeat:
        text += (
            "the previous process of this worker failed in the same way, so the worker is not "
            "replaced again; look at its requests and errors"
        )
    elif action.is_ours or action.is_supervised:
        text += "a new process replaces it"
    else:
        text += "restart it on its machine"
    return LogMessage("warning", text, {"event": LogEvent.SPOILT, "worker": slot})


def ejected(action: act.Ejected) -> LogMessage:
    slot = action.worker.slot
    text = f"worker {slot} is out of rotation for {action.duration_s:g} s: it failed"
    text += " several requests in a row"
    return LogMessage("warning", text, {"event": LogEvent.EJECTED, "worker": slot})


def paused(slot: str, setting: str) -> LogMessage:
    text = f"worker {slot} is paused after repeated errors, so requests may wait; if bad"
    text += f" inputs are the cause, raise BadRequest for them, or set {setting} (logged once)"
    return LogMessage("warning", text, {"event": LogEvent.PAUSED, "worker": slot})


def readmitted(action: act.Readmitted) -> LogMessage:
    slot = action.worker.slot
    text = f"worker {slot} is back in rotation after its ejection"
    return LogMessage("info", text, {"event": LogEvent.READMITTED, "worker": slot})


def in_rotation(slot: str) -> LogMessage:
    return LogMessage(
        "info", f"worker {slot} is in rotation", {"event": LogEvent.READY, "worker": slot}
    )


def lost(slot: str, cause: str) -> LogMessage:
    fields = {"event": LogEvent.LOST, "worker": slot}
    if cause is LossCause.STOPPED:
        return LogMessage("info", f"worker {slot} has stopped cleanly", fields)
    return LogMessage("warning", f"worker {slot} is lost: {cause}", fields)


def unusable(slot: str, address: str, cause: str) -> LogMessage:
    """Return the log message that says why the balancer cannot use a configured worker address."""
    text = f"worker {slot} at {address} cannot be used: {cause}; still trying to connect"
    return LogMessage("warning", text, {"event": LogEvent.UNUSABLE, "worker": slot, "why": cause})


def full(connections: int) -> LogMessage:
    text = (
        f"connection limit reached: {connections} clients. New ones are disconnected until "
        "one leaves; raise `ulimit -n` to accept more"
    )
    return LogMessage("warning", text, {"event": LogEvent.FULL})


def answers_cut_off(incomplete: Sequence[Delivery], where: WhereToSet) -> list[LogMessage]:
    """Return the warnings about clients that had not received their last replies when the balancer
    shut down. There is one warning for each cause: the client had stopped reading, or the time for
    the shutdown was over."""
    too_slow = describe_end_of_time(where)
    causes = Counter(describe_stall() if one.is_stalled else too_slow for one in incomplete)
    texts = [
        f"gave up {plural(count, 'client')} with undelivered replies during the shutdown: {cause}"
        for cause, count in causes.items()
    ]
    return [LogMessage("warning", text, {}) for text in texts]


def out_of_time(responses: int, calls: int) -> LogMessage:
    """Return the warning that the shutdown has reached its time limit, and has cut off this many
    unfinished HTTP responses and client calls."""
    counts = {"open response": responses, "open call": calls}
    what = " and ".join(plural(count, noun) for noun, count in counts.items() if count)
    return LogMessage("warning", stop_ran_out_of_time(what), {})


def refused_while_loading(slot: str, option: str) -> LogMessage:
    text = (
        f"a request got a 503 while the remote worker {slot} was loading; to have requests wait "
        f"for it, set {option} above the time that it needs to start"
    )
    return LogMessage("warning", text, {"worker": slot})


def client_refused(text: str) -> LogMessage:
    return LogMessage("warning", text, {})


def suppressed(number: int, *, is_logged: bool) -> LogMessage:
    """Return the message that says how many messages the rate limit has dropped. The log and the
    event subscribers have separate limits, and ``is_logged`` says which of them is meant."""
    fields = {} if is_logged else {"event": LogEvent.LEFT_OUT}
    text = f"{number} messages about requests suppressed by the rate limit"
    return LogMessage("warning", text, fields, is_logged)


def ms(duration_s: float) -> float:
    return round(duration_s * 1000, 1)


def _forwards_in(actions: Sequence[act.Action]) -> Iterator[act.Forward]:
    for action in actions:
        if isinstance(action, act.ForwardBatch):
            yield from action.forwards
        elif isinstance(action, act.Forward):
            yield action


def _format_attempts(tried: Sequence[FailedAttempt]) -> str:
    return ", ".join(f"{t.worker} {_WHAT_WORKER_DID[t.why]}" for t in tried)


def _tried(tried: Sequence[FailedAttempt]) -> list[dict[str, Any]]:
    return [{"worker": t.worker, "why": t.why.value, "ms": ms(t.took_s)} for t in tried]
