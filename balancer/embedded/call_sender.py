"""Send the calls of an ``Executor`` to its cluster, and settle their futures."""

import math
from collections import deque
from itertools import count
from pathlib import Path
from time import monotonic
from typing import NamedTuple

from balancer.embedded.balancer_connection import BalancerConnection
from balancer.embedded.call_groups import BYTES_MAX, CallGroup, GroupSizes, SentCall
from balancer.embedded.call_journal import Journal
from balancer.embedded.executor_errors import error_for
from balancer.embedded.executor_options import ExecutorOptions
from balancer.embedded.pickle_files import dumps_apart, loads_apart, remove_file
from balancer.embedded.pickled_calls import check_call
from balancer.embedded.waiting_calls import WaitingCalls
from balancer.embedded.worker_deaths import Death, WorkerDeaths
from balancer.wire.client_request import encode_payload
from balancer.wire.encoding import decode_payload
from balancer.wire.reply import Reply, Try, decode_reply

LOG_TIMEOUT_S = 2.0
"""How long a failed call waits for the log to say how its worker has died."""
LONG_CALL_S = 0.05
"""After this time, the calls behind a long one of the same group go to other workers."""


class Failure(NamedTuple):
    """A group that got no result."""

    group: CallGroup
    reply: Reply
    attempt: Try | None
    """The try that failed, if a worker had the group."""
    explained_until: float
    """How long to wait for the log to explain it."""


class CallSender:
    """The calls that the cluster has got. Only one thread uses it."""

    def __init__(
        self,
        calls: WaitingCalls,
        options: ExecutorOptions,
        deaths: WorkerDeaths,
        directory: Path,
        connection: BalancerConnection[CallGroup],
    ) -> None:
        """Take the calls from ``calls``. Put the journals of groups into ``directory``."""
        self.groups: set[CallGroup] = set()
        self._waiting = calls
        self._returned: deque[SentCall] = deque()
        """Calls to send again, because no worker has begun them or because they may be retried."""
        self._options = options
        self._deaths = deaths
        self._directory = directory
        self._connection = connection
        self._numbers = count(1)
        self._sizes = GroupSizes(options.workers)
        # With these options, the time or the number of the calls counts for each.
        self._may_group = options.timeout is None and options.calls_max is None
        self._failures: list[Failure] = []
        """Groups whose worker has died, while the log does not say how."""
        self._check_at = math.inf

    def __bool__(self) -> bool:
        """Return True if a call has no outcome yet."""
        return bool(self.groups or self._returned)

    def count_calls(self) -> int:
        """Return the number of calls without an outcome."""
        return len(self._returned) + sum([len(group.calls) for group in self.groups])

    def next_deadline(self) -> float:
        """Return when ``advance`` must be called even if nothing arrives."""
        deadline = min(self._check_at, self._connection.next_deadline())
        # The oldest failure is the first.
        return min(deadline, self._failures[0].explained_until) if self._failures else deadline

    def advance(self) -> None:
        """Settle the calls that have ended, and send the next ones."""
        for group, answer in self._connection.receive(monotonic()):
            self._on_ended(group, answer)
        if self._failures:
            self._handle_failures()
        if self._check_at <= monotonic():
            self._relieve_groups(monotonic())
        self._send_waiting()

    def has_idle_worker(self, workers: int) -> bool:
        """Return True if one of so many workers could run a new call at once."""
        is_idle = len(self.groups) < workers and not self._returned and not self._waiting
        return is_idle and not self._waiting.is_closed and not self._options.calls_max

    def send_at_once(self, call: SentCall, workers: int) -> bool:
        """Take a small new call if one of so many workers is idle. Otherwise return False. A signal
        handler may end this with an exception, which costs no other call."""
        if not self.has_idle_worker(workers):
            return False
        # An exception may leave the future locked. Then no answer must come for it.
        call.future.set_running_or_notify_cancel()
        group = CallGroup([call], None, math.inf)
        if self._connection.send_at_once(encode_payload(["", call.pickled]), group):
            self.groups.add(group)
        else:
            self._returned.append(call)
        return True

    def has_work(self) -> bool:
        """Return True if ``advance`` must be called after ``send_at_once``."""
        return bool(self._returned) or self._connection.next_deadline() <= 0

    def fail(self, failure: BaseException) -> None:
        """Fail all calls that were taken."""
        for call in [*self._returned, *[call for group in self.groups for call in group.calls]]:
            call.future.set_exception(failure)

    # --- sending ----------------------------------------------------------------------------------

    def _send_waiting(self) -> None:
        """Send as many groups as keep all workers busy until the next ones arrive."""
        while (self._waiting or self._returned) and len(self.groups) <= 2 * self._options.workers:
            most = self._sizes.next(len(self._waiting)) if self._may_group else 1
            calls = self._take(most)
            if not calls:
                return
            self._send(calls)

    def _take(self, most: int) -> list[SentCall]:
        """Return the next calls, at most this many. A large call is alone."""
        calls: list[SentCall] = []
        size_bytes = 0
        while len(calls) < most:
            call = self._returned.popleft() if self._returned else self._take_new()
            if call is None:
                break
            size_bytes += len(call.pickled)
            if calls and (size_bytes > BYTES_MAX or call.goes_alone):
                self._returned.appendleft(call)
                break
            calls.append(call)
            if call.goes_alone:
                break
        return calls

    def _take_new(self) -> SentCall | None:
        while (call := self._waiting.take()) is not None:
            try:
                check_call(call.function)
                pickled = dumps_apart((call.function, call.args, call.kwargs), self._directory)
                return SentCall(call.future, pickled)
            except BaseException as error:  # user code runs in here
                call.future.set_exception(error)
        return None

    def _send(self, calls: list[SentCall]) -> None:
        journal, now = None, monotonic()
        # A worker that has run as many calls as it may ends without beginning the next one.
        if len(calls) > 1 or self._options.calls_max:
            journal = Journal(str(self._directory / f"calls-{next(self._numbers)}"))
            self._check_at = min(self._check_at, now + LONG_CALL_S)
        group = CallGroup(calls, journal, now + LONG_CALL_S)
        payload = [journal.path if journal else "", *[call.pickled for call in calls]]
        self._connection.send(encode_payload(payload), group)
        self.groups.add(group)

    # --- outcomes ---------------------------------------------------------------------------------

    def _on_ended(self, group: CallGroup, answer: bytes | Reply) -> None:
        # Only a failure needs a whole Reply, which is slow to create.
        fields = decode_payload(answer) if isinstance(answer, bytes) else {}
        if fields.get("status") == 200:
            took_s, *outcomes = fields["body"]
            if outcomes:
                self._sizes.record(took_s, len(outcomes))
            self._settle(group, outcomes)
            self._return(group, goes_alone=not outcomes)
            return
        reply = decode_reply(answer) if isinstance(answer, bytes) else answer
        # "undelivered" means that the worker had not begun, and that the next one got the calls.
        attempt = next((one for one in reply.tried if one.why != "undelivered"), None)
        self._failures.append(Failure(group, reply, attempt, monotonic() + LOG_TIMEOUT_S))

    def _settle(self, group: CallGroup, outcomes: list[bytes]) -> None:
        """Settle the first calls of the group with these outcomes."""
        for outcome in outcomes:
            _settle(group.calls.pop(0), outcome)

    def _return(self, group: CallGroup, *, goes_alone: bool) -> None:
        """End the group, and send the calls again that are left of it."""
        self.groups.discard(group)
        if group.journal is not None:
            group.journal.remove()
        for call in group.calls:
            call.goes_alone = goes_alone
        self._returned.extendleft(reversed(group.calls))

    def _relieve_groups(self, now: float) -> None:
        """Take back the calls that wait behind a long one, so that other workers can run them."""
        self._check_at = math.inf
        for group in self.groups:
            if group.journal is None or len(group.calls) == 1:
                continue
            if now >= group.check_at:
                group.check_at = now + LONG_CALL_S
                if group.journal.has_begun:
                    outcomes, is_running = group.journal.stop()
                    left = len(outcomes) + is_running
                    self._returned.extend(group.calls[left:])
                    del group.calls[left:]
                    continue
            self._check_at = min(self._check_at, group.check_at)

    # --- failures ---------------------------------------------------------------------------------

    def _handle_failures(self) -> None:
        """Try failed calls again or fail them, as soon as the log says how their worker died."""
        failures, self._failures = self._failures, []
        for failure in failures:
            death = self._deaths.find(failure.attempt) if failure.attempt else None
            if failure.attempt and death is None and monotonic() < failure.explained_until:
                self._failures.append(failure)
            else:
                self._handle_failure(failure, death)

    def _handle_failure(self, failure: Failure, death: Death | None) -> None:
        """Settle what has ended, and fail the call that was running. No other has begun."""
        group, attempt, options = failure.group, failure.attempt, self._options
        has_begun = True
        if group.journal is not None:
            outcomes, has_begun = group.journal.stop()
            self._settle(group, outcomes)
        if group.calls and (has_begun or attempt is None):
            call = group.calls[0]
            if attempt is not None:
                call.tries += (attempt,)
            if attempt is None or len(call.tries) > options.retries:
                del group.calls[0]
                remove_file(call.pickled)
                error = error_for(failure.reply, call.tries, death, options.timeout)
                call.future.set_exception(error)
        self._return(group, goes_alone=True)


def _settle(call: SentCall, pickled: bytes) -> None:
    """Give the future the result of the function, or its exception."""
    try:
        is_good, value = loads_apart(pickled)
    except BaseException as error:  # user code runs in here
        is_good, value = False, error
    remove_file(call.pickled)
    remove_file(pickled)
    if is_good:
        call.future.set_result(value)
    else:
        call.future.set_exception(value)
