"""The cluster's configuration file: written anew for each reload, and now and then badly."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

WORKERS = 4
"""With a range, its upper bound."""
SCALE_DOWN_AFTER_S = 0.3
TRY_TIMEOUT_S = 1.0
ROUND_S = 12.0
"""The faults of a round begin within this time."""
PATIENT_S = 120.0
"""The timeout of a patient request. It outlasts the faults of a round, and then leaves the cluster
more than a minute without faults and without new requests."""
REVIVE_GRACE_S = 2 * PATIENT_S
"""No request is refused because a worker starts slowly."""
RETRY_BUDGET = "1000%"
"""No request is refused because a slow machine lets many attempts time out."""
BY_HAND = ("garble", "answer")
"""The deeds of the workers written by hand."""

BAD = {
    "no TOML": "[[pool]\n",
    "no such handler": '[[pool]]\nname = "work"\nhandler = "tests.faults.chaos.jobs:Nobody"\n',
}


@dataclass(frozen=True, slots=True)
class Jobs:
    """How the workers run their requests."""

    concurrency: int = 1
    is_async: bool = False
    stops_first: bool = False


ONE_AT_A_TIME = Jobs()


class Configuration:
    """Each edition names its handler otherwise, and every worker's command line tells its name."""

    def __init__(self, path: Path, endpoints: Sequence[str], jobs: Jobs, workers_min: int) -> None:
        self.path = path
        self._workers = f'"{workers_min}..{WORKERS}"' if workers_min < WORKERS else str(WORKERS)
        self.edition = 1
        self._handler = "AsyncWorker" if jobs.is_async else "Worker"
        self._endpoints = list(endpoints)
        self._write()

    def renew(self) -> int:
        """Write the next edition; its number."""
        self.edition += 1
        self._write()
        return self.edition

    def spoil(self, kind: str) -> None:
        """What stands there is no configuration, until it is renewed."""
        self.path.write_text(BAD[kind])

    def _write(self) -> None:
        self.path.write_text(
            f'[[pool]]\nname = "work"\n'
            f'handler = "tests.faults.chaos.jobs:{self._handler}{self.edition}"\n'
            f"workers = {self._workers}\n"
            f'[[pool]]\nname = "by-hand"\nendpoints = {self._endpoints}\nheader = true\n'
        )


def edition_of(arguments: Sequence[str]) -> int:
    """Of a worker process by its command line; 0 if it is none of ours."""
    names = [argument.partition("Worker")[2] for argument in arguments]
    return next((int(name) for name in names if name.isdigit()), 0)
