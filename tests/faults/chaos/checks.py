"""The checker: what the histories of clients and executions must fulfil, whatever was broken.

It knows only what clients and handlers saw. It judges the order of events, not how long they took,
so its verdict holds on a busy machine.
"""

import math
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import accumulate

from tests.faults.chaos.allowed_failures import (
    STRIKES_MAX,
    TAKE_WORKERS_AWAY,
    Faults,
    is_allowed,
)
from tests.support.history import STRIKES, Fault, History, Operation, Outcome, Run
from tests.support.waiting import PATIENCE_S

TIMER_MARGIN_S = 0.05
"""More than the balancer rounds its timers, or delays them after a freeze (SETTLE_MAX_S)."""
SHARED_DEATHS_MAX = 2
"""After so many a request runs alone. It shares again if it waits for long, or if another request
is found to kill workers."""
REFUSALS = (409, 429, 503, 504)
"""Each says whether the request may have run; so does 500 ``poisoned``."""


@dataclass(frozen=True, slots=True)
class Violation:
    check: str
    op: str
    text: str

    def __str__(self) -> str:
        return f"{self.check}: {self.op}: {self.text}"


Found = Iterator[tuple[str, str]]
"""The operation or worker, and what is wrong with it."""


def one_outcome(history: History) -> Found:
    """No request has two replies, and only those of killed clients have no outcome at all."""
    for op, operation in history.operations.items():
        outcomes = history.outcomes.get(op, [])
        replies = [outcome for outcome in outcomes if outcome.status is not None]
        if len(replies) > 1:
            yield op, f"{len(replies)} replies: {replies}"
        elif not outcomes and operation.client not in history.killed_clients:
            yield op, "nothing is known of how it ended"
    for op in history.outcomes.keys() - history.operations.keys():
        yield op, "an outcome of what nobody asked for"


def own_body(history: History) -> Found:
    """What came back is what an execution of just this request gave."""
    runs = history.runs_of()
    for operation, outcome in history.endings():
        answers = {run.digest for run in runs.get(operation.op, ()) if run.digest}
        if outcome.status == 200 and answers and outcome.digest not in answers:
            yield operation.op, f"its body is none of the {len(answers)} that were made for it"


def one_at_a_time(history: History) -> Found:
    """Executions of one worker never overlap, or no more of them than its concurrency."""
    for run, others in history.starts():
        if len(others) >= (1 if run.is_by_hand else history.concurrency):
            yield run.worker, f"{run.op} began before {[other.op for other in others]} had ended"


def once_is_once(history: History) -> Found:
    """What is marked so runs at most once; *not mine* does not count."""
    runs = history.runs_of()
    for op, operation in history.operations.items():
        if operation.once and len(executions := _executions(runs.get(op, ()))) > 1:
            yield op, f"marked once, executed {len(executions)} times: {executions}"


def answers_were_made(history: History) -> Found:
    """200 is the word of an execution that has ended."""
    runs = history.runs_of()
    for operation, outcome in history.endings():
        has_ended = any(
            run.ended_at is not None and run.ended_at <= outcome.at and run.digest
            for run in runs.get(operation.op, ())
        )
        if outcome.status == 200 and not has_ended:
            yield operation.op, "answered 200, and no execution has ended with an answer"


def never_run_is_true(history: History) -> Found:
    """Whoever is told that nothing has run can count on it."""
    runs = history.runs_of()
    for operation, outcome in history.endings():
        executions = _executions(runs.get(operation.op, ()))
        is_refused = outcome.status in REFUSALS or outcome.reason == "poisoned"
        if is_refused and not outcome.may_have_run and executions:
            yield operation.op, f"{outcome.label} says it did not run, but {executions}"


def in_time(history: History) -> Found:
    """A request has its outcome at its deadline: no call that is sent later overtakes it.

    Only a DEALER sees the order of the balancer's replies. For the other clients, the outcome must
    come within the patience of all tests.
    """
    dealers: dict[str, list[tuple[Operation, Outcome]]] = defaultdict(list)
    for operation, outcome in history.endings():
        if outcome.status is not None and outcome.at > operation.deadline + PATIENCE_S:
            yield operation.op, f"{outcome.label} came over {PATIENCE_S:g} s past its deadline"
        elif outcome.status is not None and operation.shell == "dealer":
            dealers[operation.client].append((operation, outcome))
    freezes = [fault for fault in history.faults if fault.kind == "stop-balancer"]
    for endings in dealers.values():
        yield from _overtaken_after_deadline(endings, freezes)


def _overtaken_after_deadline(
    endings: list[tuple[Operation, Outcome]], freezes: list[Fault]
) -> Found:
    """Find the outcomes of one DEALER that came after the answer to a call past their deadline.

    The balancer counts a timeout from the request's arrival. The request has certainly arrived
    when a later one of the same connection is answered.

    After a freeze, the balancer handles its waiting input before it fires its timers, so that a
    worker that has replied in time does not count as late. An outcome is therefore not due before
    the balancer has answered a call that was sent after the freeze.
    """
    answered = sorted((one.invoked_at, end.at) for one, end in endings if end.status == 200)
    sent_at = [at for at, _ in answered]
    earliest = [*accumulate((at for _, at in reversed(answered)), min, initial=math.inf)][::-1]

    def first_answer_of_calls_after(instant: float) -> float:
        return earliest[bisect_right(sent_at, instant)]

    for operation, outcome in endings:
        arrived_by = first_answer_of_calls_after(operation.invoked_at)
        freeze_ends = [freeze.ended_at for freeze in freezes if freeze.began_at < outcome.at]
        resumed_by = first_answer_of_calls_after(max(freeze_ends, default=-math.inf))
        due_by = max(arrived_by + operation.timeout_s, resumed_by) + TIMER_MARGIN_S
        if first_answer_of_calls_after(due_by) < outcome.at:
            yield operation.op, f"{outcome.label} came after the answer to a call past its deadline"


def not_begun_late(history: History) -> Found:
    """Nothing is executed for a client that has its answer, or cannot wait for it any more.

    A process may stall between its look at the clock and the handler's first line. So a late start
    is wrong only if the attempt was made after the answer, or if the worker cannot have looked at
    the clock in time.
    """
    faults, runs = Faults(history), history.runs_of()
    for operation, outcome in history.endings():
        for run in runs.get(operation.op, ()):
            if run.started_at <= outcome.at or faults.cuts(operation, outcome):
                continue  # after a cut, the run may be that of another balancer
            if outcome.status == 200 and run.attempt > outcome.attempts:
                yield run.op, f"attempt {run.attempt} began after the answer"
            elif _has_expired(outcome) and any(
                str(freeze.pid) == run.worker.partition(".")[0]
                and freeze.began_at < operation.invoked_at
                and outcome.at < freeze.ended_at
                for freeze in history.freezes
            ):
                yield run.op, f"began after {outcome.label}, in a worker that was frozen until then"


def _has_expired(outcome: Outcome) -> bool:
    """Return True if the balancer says that the time of an attempt is over."""
    return any(why == "timeout" for _, why in outcome.tried)


def failed_for_a_reason(history: History) -> Found:
    """A request fails only for a reason that ``allowed_failures.py`` names."""
    faults = Faults(history)
    for operation, outcome in history.endings():
        if not is_allowed(operation, outcome, faults):
            during = Counter(fault.kind for fault in faults.during(operation, outcome))
            tried = [(*one, ms) for one, ms in zip(outcome.tried, outcome.tried_ms, strict=True)]
            yield (
                operation.op,
                f"{_name(operation)} ended in {outcome.label} after "
                f"{outcome.at - operation.invoked_at:.1f} s, tried {tried}, during {dict(during)}",
            )


def _unended_in_lanes(history: History) -> Counter[str]:
    """For each worker with concurrency, how many of its executions never ended."""
    runs = history.runs.values() if history.concurrency > 1 else ()
    return Counter(run.worker for run in runs if run.ended_at is None)


def _lost_shared(runs: Iterable[Run], unended: Counter[str]) -> int:
    """How many of the executions were lost together with another one."""
    return sum(run.ended_at is None and unended[run.worker] > 1 for run in runs)


def poison_is_stopped(history: History) -> Found:
    """A request kills so many workers and no more; sent again to a new balancer, as many again."""
    faults, runs = Faults(history), history.runs_of()
    for operation, outcome in history.endings():
        if operation.kind not in ("crash", "hang"):
            continue
        cuts = faults.cuts(operation, outcome)
        victims = len(_executions(runs.get(operation.op, ())))
        if victims > _victims_max(history, faults, operation, outcome) * (1 + cuts):
            yield operation.op, f"{_name(operation)} took {victims} workers"
        # A worker that somebody else killed may not have begun: then only the reply tells of it.
        strikes = max(victims, sum(why in STRIKES for _, why in outcome.tried))
        if outcome.reason == "poisoned" and not cuts and strikes < STRIKES_MAX:
            yield operation.op, f"{_name(operation)} was called poisoned after {strikes} workers"
    yield from _blamed_for_shared_deaths(history)


def _victims_max(history: History, faults: Faults, operation: Operation, outcome: Outcome) -> int:
    """A worker that is lost with several requests is no strike for any of them."""
    if history.concurrency > 1:
        takers = faults.count(TAKE_WORKERS_AWAY, operation, outcome)  # its own fault is one
        return STRIKES_MAX + SHARED_DEATHS_MAX + takers
    return STRIKES_MAX + 1 if history.has_batches else STRIKES_MAX


def _blamed_for_shared_deaths(history: History) -> Found:
    """No request is called poisoned for a worker that died or froze with another request under
    way. Only a hang has its timeouts to blame on itself."""
    unended = _unended_in_lanes(history)
    faults = Faults(history)
    runs = history.runs_of()
    for operation, outcome in history.endings():
        if outcome.reason != "poisoned" or faults.cuts(operation, outcome):
            continue
        ends = Counter(why for _, why in outcome.tried)
        excused = ("died",) if operation.kind == "hang" else STRIKES
        losses = {n for n, (_, why) in enumerate(outcome.tried, 1) if why in excused}
        lost = [run for run in runs.get(operation.op, ()) if run.attempt in losses]
        shared = _lost_shared(lost, unended)
        if shared and ends["died"] + ends["timeout"] - shared < STRIKES_MAX:
            yield operation.op, f"{_name(operation)} was blamed for {shared} shared workers"


CHECKS: dict[str, Callable[[History], Found]] = {
    "C1 one outcome": one_outcome,
    "C2 its own body": own_body,
    "C3 one at a time": one_at_a_time,
    "C4 once": once_is_once,
    "C5 answers were made": answers_were_made,
    "C6 never run is true": never_run_is_true,
    "C7 in time": in_time,
    "C8 not begun late": not_begun_late,
    "C9 failed for a reason": failed_for_a_reason,
    "C10 poison": poison_is_stopped,
}


def violations(history: History) -> list[Violation]:
    """All that is wrong, check by check."""
    return [Violation(name, *found) for name, check in CHECKS.items() for found in check(history)]


def _executions(runs: Iterator[Run] | list[Run] | tuple[Run, ...]) -> list[str]:
    """Those that were not just a *not mine*."""
    return [f"{run.run} (try {run.attempt})" for run in runs if not run.is_empty]


def _name(operation: Operation) -> str:
    once = ", once" if operation.once else ""
    proxy = ", by the proxy" if operation.via_proxy else ""
    return f"{operation.kind} ({operation.shell}{once}{proxy})"
