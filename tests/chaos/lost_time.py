"""Measure what a request lost of its time: to downtime, and to its own lost attempts."""

from collections.abc import Iterator, Sequence

from tests.chaos.downtime import Downtime, Period, seconds_within
from tests.chaos.history import STRIKES, History, Operation, Outcome, Run


class LostTime:
    """The periods that one request lost. Waiting in the queue is none of them, not even while a
    lost process is replaced: nothing tells for which worker a request has waited."""

    def __init__(
        self,
        history: History,
        downtime: Downtime,
        operation: Operation,
        outcome: Outcome,
        runs: Sequence[Run],
    ) -> None:
        self._window = operation.invoked_at, min(outcome.at, operation.deadline)
        self.down = downtime.periods
        faults = history.faults if operation.via_proxy else ()
        self.proxy = [(f.began_at, f.ended_at) for f in faults if f.kind in ("reset", "blackhole")]
        runs = sorted(runs, key=lambda run: run.started_at)
        self.attempts = [*self._lost_runs(history, operation, runs), *_lost_tries(outcome, runs)]
        self.held = [*_hanging_runs(history)] if _waits_for_each_slot(history, operation) else []

    def seconds(self, *parts: list[Period]) -> float:
        """Return how much of the request's time these parts cover together."""
        return seconds_within([period for part in parts for period in part], *self._window)

    def __str__(self) -> str:
        return (
            f"{self.seconds(self.down, self.proxy, self.attempts):.2f} s lost (downtime "
            f"{self.seconds(self.down):.2f} s, proxy {self.seconds(self.proxy):.2f} s, "
            f"lost attempts {self.seconds(self.attempts):.2f} s)"
        )

    def _lost_runs(
        self, history: History, operation: Operation, runs: Sequence[Run]
    ) -> Iterator[Period]:
        """Those that never ended, were cancelled, or ran while the balancer or the connection went.
        Each lasts until it ended, its process was gone, or the request began elsewhere."""
        for number, run in enumerate(runs, 1):
            begin, end = run.started_at, run.ended_at
            if end is None:
                end = _exit_after(history, run)
            elif not any(since <= end and begin <= to for since, to in self.down + self.proxy):
                is_cancelled = not (run.digest or run.is_empty or operation.kind == "raise")
                if not is_cancelled:
                    continue
            yield begin, min([end, *(later.started_at for later in runs[number:])])


def _exit_after(history: History, run: Run) -> float:
    exits = history.exits.get(run.worker.partition(".")[0], ())
    return min((at for at in exits if at >= run.started_at), default=run.started_at)


def _waits_for_each_slot(history: History, operation: Operation) -> bool:
    """With ``--stop-first``, a slot serves nobody until its hanging process is killed. That delays
    only a request that the other workers decline."""
    return history.stops_first and operation.kind in ("empty", "nobody")


def _hanging_runs(history: History) -> Iterator[Period]:
    for run in history.runs.values():
        operation = history.operations.get(run.op)
        if operation is not None and operation.kind == "hang":
            yield run.started_at, _exit_after(history, run)


def _lost_tries(outcome: Outcome, runs: Sequence[Run]) -> Iterator[Period]:
    """Those that the reply tells of. It has only their durations, so one without a run is put just
    before the next attempt."""
    starts = {run.attempt: run.started_at for run in runs}
    begin = starts.get(len(outcome.tried) + 1, outcome.at)
    for number, ms in reversed(list(enumerate(outcome.tried_ms, 1))):
        begin = starts.get(number, begin - ms / 1000)
        if outcome.tried[number - 1][1] in STRIKES:
            yield begin, begin + ms / 1000
