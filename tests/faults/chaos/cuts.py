"""The *cuts* of a run: the instants at which clients lost their connections, and what they hit.

A run in which no cut has hit a running call says nothing about the overlaps of resent calls.
"""

import json
import time
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.support.history import History, Journal

BOTH_ENDS, CLIENT_END = "reset", "unnoticed reset"
"""These cut only the connections through the proxy."""
BALANCER_KILLED, LAUNCHER_KILLED = "killed balancer", "killed launcher"
FAULTS_WITH_A_CALL = {"cut", "cut-unnoticed", "kill-balancer"}
"""Each of these begins a call of its own, and cuts its connection while the run goes on."""
SAME_RUN, NEW_RUN = "answered by that run", "answered by a later run"


class Cut(NamedTuple):
    """A fault that has ended clients' connections, done just before ``at``."""

    kind: str
    at: float


def record_cut(journal: Journal, kind: str) -> None:
    journal.append("cut", kind=kind, at=time.monotonic())


def load_cuts(path: Path) -> list[Cut]:
    lines = map(json.loads, path.read_text().splitlines())
    return [Cut(one["kind"], one["at"]) for one in lines if one["type"] == "cut"]


def count_resent(history: History, cuts: Iterable[Cut]) -> Counter[str]:
    """Count the calls that were cut while they ran and got an answer all the same, by the kind of
    cut and the run that answered. Their clients must have sent them again."""
    answers = {one.op: end.digest for one, end in history.endings() if end.status == 200}
    resent: dict[str, str] = {}
    for cut in cuts:
        for run in history.runs.values():
            if run.op not in answers or not run.started_at < cut.at < (run.ended_at or 0.0):
                continue
            if cut.kind not in (BOTH_ENDS, CLIENT_END) or history.operations[run.op].via_proxy:
                answer = SAME_RUN if answers[run.op] == run.digest else NEW_RUN
                resent[run.op] = f"{cut.kind} and {answer}"
    return Counter(resent.values())
