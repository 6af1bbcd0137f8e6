"""Decide which actions of the balancer get a message, and limit the rate of those messages.

Messages have two audiences. The *log* gets what has gone wrong, and with ``--access-log`` the end
of every request. *Event subscribers*, such as ``top``, also get the failed attempts, refusals and
unusual answers that the log leaves out. Each audience has its own rate limit, but with
``--access-log`` the log has none. Messages about workers are not limited, so that a flood of failed
requests cannot hide them.

This module keeps no counters or traces. The texts of the messages are in ``log_messages.py`` and
``concurrency_messages.py``.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from balancer.config.cluster import Config
from balancer.protocol.net.log_throttle import LogThrottle
from balancer.protocol.vocabulary import AttemptFailure, Reason, RequestId
from balancer.protocol.wire.client_request import EMPTY_PAYLOAD
from balancer.router.core import actions as act
from balancer.router.reports import concurrency_messages, log_messages
from balancer.router.reports.advice import InnerCalls
from balancer.router.reports.lane_reports import LaneReports
from balancer.router.reports.log_messages import (
    APP_ERROR,
    HANDLER_ERROR,
    UNLOGGED_REFUSALS,
    LogMessage,
    Throttle,
    has_trouble,
)
from balancer.router.reports.open_attempts import OpenAttempts, count_neighbours
from balancer.system.text.error_words import NOT_MSGPACK


class ActionLog:
    """Turns actions into messages for the log and for event subscribers."""

    def __init__(
        self,
        *,
        request_name: Callable[[int], str],
        names: Callable[[Sequence[RequestId]], str | None],
        method_and_path: Callable[[int], str] | None,
        attempts: OpenAttempts,
        lanes: LaneReports,
        inner_calls: InnerCalls,
        is_endpoint: Callable[[str], bool],
    ) -> None:
        self.is_watched = False
        """True while anybody subscribes to the cluster's events. Only then are the messages created
        that the log leaves out."""
        self.config = Config()
        """The latest configuration, for ``access_log`` and for the messages that name an option."""
        self._is_endpoint = is_endpoint
        """Returns True if the worker of this name was not started by the launcher, but runs at an
        endpoint or on Dask."""
        self._request_name = request_name
        self._names = names
        self._method_and_path = method_and_path
        self._attempts = attempts
        self._lanes = lanes
        self._was_deadlocked = inner_calls.was_deadlocked
        self._throttle = Throttle()
        self._watched_throttle = Throttle()
        self._once_a_minute = LogThrottle()
        self._has_logged_pause = False

    def messages(
        self, now: float, action: act.Action, following: Sequence[act.Action]
    ) -> list[LogMessage]:
        """Return the messages about an action, as far as the rate limits allow.

        ``following`` are the later actions of the same event. Call this after the action was added
        to ``OpenAttempts``, and before ``OpenAttempts`` forgets the action's request.
        """
        admitted: list[LogMessage] = []
        for message in self._about(now, action, following):
            admitted += self._throttled(now, message)
        return admitted

    def advice_on_batch(
        self, now: float, action: act.Action, following: Sequence[act.Action]
    ) -> list[LogMessage]:
        """Return the advice to lower ``batch_max`` if the action shows that a batch of requests has
        timed out, or that its worker has died. The advice comes at most once a minute for each
        pool. It bypasses the general rate limit, which the lines about the batch's requests may
        have used up."""
        match action:
            case act.Kill(is_unneeded=False, is_blocked=False):
                requests, has_died = action.requests, False
            case act.AttemptFailed(why=AttemptFailure.TIMEOUT | AttemptFailure.DIED) if (
                not self._attempts.is_follower(action.request)
            ):
                failed = [one for one in (action, *following) if type(one) is act.AttemptFailed]
                requests = tuple(one.request for one in failed if one.worker == action.worker)
                has_died = action.why is AttemptFailure.DIED
            case _:
                return []
        if len(requests) < 2 or self._was_deadlocked(requests):
            return []
        pool = self.config.pool_of(action.worker.slot)
        own = self.config.for_pool(pool)
        has_batches = own.limits.batch_max > 1 and own.concurrency == 1
        if not (has_batches and self._once_a_minute.allows(f"batch in {pool.name}", now)):
            return []
        option = self.config.where_to_set("batch_max", pool)
        return [log_messages.failed_batch(pool.name, len(requests), option, has_died=has_died)]

    def last_lines(self) -> list[LogMessage]:
        """Return the final log lines at shutdown: how many messages the rate limit dropped."""
        lines = []
        for throttle, is_logged in ((self._throttle, True), (self._watched_throttle, False)):
            if suppressed := throttle.take_suppressed():
                lines.append(log_messages.suppressed(suppressed, is_logged=is_logged))
        return lines

    def _throttled(self, now: float, message: LogMessage) -> list[LogMessage]:
        if message.is_logged and (self.config.access_log or message.is_about_workers):
            return [message]
        throttle = self._throttle if message.is_logged else self._watched_throttle
        suppressed = throttle.admit(now)
        if suppressed is None:
            return []
        if suppressed:
            return [log_messages.suppressed(suppressed, is_logged=message.is_logged), message]
        return [message]

    def _about(
        self, now: float, action: act.Action, following: Sequence[act.Action]
    ) -> list[LogMessage]:
        match action:
            case act.Answer():
                return self._about_answer(now, action)
            case act.AttemptFailed():
                return self._about_failed_attempt(action, following)
            case act.Refuse():
                return self._about_refusal(now, action)
            case act.Forget():
                return self._about_dropped_request(now, action)
            case act.Cancel(_, requests, is_unneeded=False, is_blocked=False):
                name = self._names(requests) or ""
                is_deadlocked = self._was_deadlocked(requests)
                fix = action.fix_for_call or self.fix_for_long_jobs(action.worker.slot)
                return [concurrency_messages.cancelled(action, name, is_deadlocked, fix)]
            case act.Replace():
                return [self._replacement_message(action)]
            case act.WorkerFailing():
                return [log_messages.failing(action)]
            case act.Ejected(after_errors=False):
                return [log_messages.ejected(action)]
            case act.Ejected() if not self._has_logged_pause:
                self._has_logged_pause = True
                setting = self.config.where_to_set("ejection", to="off")
                return [log_messages.paused(action.worker.slot, setting)]
            case act.Readmitted(after_errors=False):
                return [log_messages.readmitted(action)]
        return []

    def _about_answer(self, now: float, action: act.Answer) -> list[LogMessage]:
        if action.tried and all(self._is_routine(one.worker, one.why) for one in action.tried):
            action = replace(action, tried=())
        is_follower = self._attempts.is_follower(action.request) and action.reply.status == 200
        is_counted = is_follower and self._attempts.is_lane_follower(action.request)
        is_logged = (has_trouble(action) and not is_counted) or self.config.access_log
        is_logged = is_logged or self._is_remote_error(action)
        # The request was not msgpack. A client that sends text, JSON or pickle cannot decode the
        # reply that explains this error either, so log the error, at most once a minute.
        if not is_logged and action.reply.error == NOT_MSGPACK:
            is_logged = self._once_a_minute.allows(NOT_MSGPACK, now)
        if not (is_logged or self.is_watched):
            return []
        message = self.reply_message(now, action, is_logged=is_logged)
        return [_as_repeat(message) if is_follower else message]

    def _is_routine(self, slot: str, failure: AttemptFailure) -> bool:
        """Return True if this failure is expected, and so is not worth logging. With
        ``strict_recycling``, a worker exits as soon as it reaches a limit such as ``max_requests``.
        So it is normal that the next request for that worker cannot be delivered."""
        if failure is not AttemptFailure.UNDELIVERED:
            return False
        pool = self.config.pool_of(slot)
        return self.config.for_pool(pool).strict_recycling

    def _is_remote_error(self, action: act.Answer) -> bool:
        """Return True if the answer is the error of a handler that runs at an endpoint. Such an
        error is logged here, because its traceback goes only to the log of the worker's own
        machine. The traceback of any other worker is already in the cluster's log."""
        is_error = log_messages.reason_of(action.reply) in (HANDLER_ERROR, APP_ERROR)
        return is_error and self.config.on is None and self._is_endpoint(action.worker.slot)

    def _about_failed_attempt(
        self, action: act.AttemptFailed, following: Sequence[act.Action]
    ) -> list[LogMessage]:
        is_routine = self._is_routine(action.worker.slot, action.why) and not action.why_invalid
        is_logged = action.why is not AttemptFailure.EMPTY and not is_routine
        if not (is_logged or self.is_watched) or self._attempts.is_lane_follower(action.request):
            return []
        name = self._request_name(action.request)
        message = log_messages.failed_attempt(
            name, action, following, is_logged=is_logged, restarts=self.config.restart
        )
        message = self._with_path(message, action.request)
        message = concurrency_messages.with_neighbours(message, count_neighbours(action, following))
        return [_as_repeat(message) if self._attempts.is_follower(action.request) else message]

    def _about_refusal(self, now: float, action: act.Refuse) -> list[LogMessage]:
        messages = []
        is_logged = self.config.access_log or self._is_worth_logging(action, now)
        if is_logged or self.is_watched:
            name = self._request_name(action.request)
            took_s = now - action.arrived_at
            message = log_messages.refused(name, action, took_s, is_logged=is_logged)
            messages.append(self._with_path(message, action.request))
        if action.detail == EMPTY_PAYLOAD and self._once_a_minute.allows(NOT_MSGPACK, now):
            messages.append(log_messages.client_refused(f"an empty request is {NOT_MSGPACK}"))
        if action.is_overload and self._once_a_minute.allows("overload", now):
            messages.append(log_messages.overloaded())
        return messages

    def _about_dropped_request(self, now: float, action: act.Forget) -> list[LogMessage]:
        if self.config.access_log:
            name = self._request_name(action.request)
            took_s = now - action.arrived_at
            message = log_messages.dropped(name, took_s, is_cancelled=action.is_cancelled)
            return [self._with_path(message, action.request)]
        if action.was_left_waiting and self._once_a_minute.allows("left", now):
            return [log_messages.left_with_waiting_requests()]
        return []

    def _replacement_message(self, action: act.Replace) -> LogMessage:
        slot = action.worker.slot
        if self._lanes.is_blocked(action.worker):
            return concurrency_messages.still_blocked(slot)
        return concurrency_messages.not_cancelled(slot, self._names(action.requests) or "")

    def fix_for_long_jobs(self, slot: str) -> str:
        return self.config.fix_for_long_jobs(self.config.pool_of(slot))

    def where_to_set(self, option: str, slot: str) -> str:
        """Return the words by which a message tells the user where to set this option for the pool
        of this worker."""
        return self.config.where_to_set(option, self.config.pool_of(slot))

    def _is_worth_logging(self, refusal: act.Refuse, now: float) -> bool:
        """Return True if this refusal is to be logged even without ``--access-log``. While a
        cluster has no workers or is shutting down, or a client has too many open requests, every
        new request is refused for the same reason. Such refusals are logged only once a minute."""
        is_new_in_stop = refusal.reason is Reason.DRAINING and not refusal.may_have_run
        if refusal.reason in (Reason.NO_WORKERS, Reason.CLIENT_LIMIT) or is_new_in_stop:
            return self._once_a_minute.allows(refusal.reason, now)
        if refusal.reason is Reason.STREAM_OVER and self._attempts.is_lane_follower(
            refusal.request
        ):
            return False
        return refusal.reason not in UNLOGGED_REFUSALS

    def reply_message(self, now: float, action: act.Answer, *, is_logged: bool) -> LogMessage:
        name = self._request_name(action.request)
        took_s = now - action.arrived_at
        message = log_messages.answered(name, action, took_s, is_logged=is_logged)
        return self._with_path(message, action.request)

    def _with_path(self, message: LogMessage, request: RequestId) -> LogMessage:
        """Add the method and the path to a message about a request for a web application."""
        http = self._method_and_path(request) if self._method_and_path is not None else ""
        if not http:
            return message
        fields = {**message.fields, "http": http}
        return replace(message, text=f"{message.text} ({http})", fields=fields)


def _as_repeat(message: LogMessage) -> LogMessage:
    """Return the message marked as a repetition: its request has failed together with an earlier
    request of the same worker, for which the failure was already reported."""
    return replace(message, fields={**message.fields, "is_repeat": True})
