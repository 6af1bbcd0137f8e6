"""Build a history for a test of the checker. Its clock starts at 1,000 s."""

from tests.faults.chaos.checks import violations
from tests.faults.chaos.configuration import PATIENT_S
from tests.support.history import Fault, Freeze, History, Operation, Outcome, Run

START = 1_000.0


class HistoryBuilder:
    """Each method adds one observation. Times are seconds after the start."""

    def __init__(self) -> None:
        self.history = History()

    def asked(
        self,
        op: str = "a",
        *,
        at: float = 0.0,
        kind: str = "echo",
        once: bool = False,
        timeout_s: float = PATIENT_S,
        shell: str = "sync",
        via_proxy: bool = False,
    ) -> None:
        self.history.operations[op] = Operation(
            op, shell, shell, via_proxy, kind, once, timeout_s, START + at, timeout_s == PATIENT_S
        )

    def ran(
        self,
        op: str = "a",
        *,
        begin: float = 0.1,
        end: float | None = 0.2,
        worker: str = "w1",
        answer: str | None = "x",
        is_empty: bool = False,
        attempt: int = 1,
    ) -> None:
        run = f"{worker}/{len(self.history.runs)}"
        ended_at = None if end is None else START + end
        answer = None if end is None or is_empty else answer
        self.history.runs[run] = Run(
            run, op, worker, attempt, START + begin, ended_at, answer, is_empty
        )

    def replied(
        self,
        op: str = "a",
        status: int | None = 200,
        reason: str = "",
        *,
        at: float = 0.3,
        body: str | None = "x",
        may_have_run: bool = False,
        tried: tuple[tuple[str, str], ...] = (),
        tried_ms: tuple[float, ...] = (),
        attempts: int = 1,
    ) -> None:
        body = body if status == 200 else None
        tried_ms = tried_ms or (1.0,) * len(tried)
        outcome = Outcome(
            op, START + at, status, reason, attempts, may_have_run, body, tried, tried_ms
        )
        self.history.outcomes[op].append(outcome)

    def broke(self, kind: str, begin: float, end: float) -> None:
        self.history.faults.append(Fault(kind, START + begin, START + end))

    def froze(self, pid: int, begin: float, end: float) -> None:
        self.history.freezes.append(Freeze(pid, START + begin, START + end))

    def served(self, op: str, begin: float, end: float, shell: str = "sync") -> None:
        """Add a request that was sent at ``begin`` and answered at ``end``."""
        self.asked(op, at=begin, shell=shell)
        self.ran(op, begin=begin, end=end, worker=f"worker of {op}")
        self.replied(op, at=end)

    def client_was_killed(self, shell: str = "sync") -> None:
        self.history.killed_clients.add(shell)

    def found(self) -> list[str]:
        """The numbers of the checks that are not content, each as often as it found something."""
        return [violation.check.split()[0] for violation in violations(self.history)]
