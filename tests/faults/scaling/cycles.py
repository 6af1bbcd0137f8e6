"""Let a real pool grow from no worker and shrink to none again and again, and disturb each cycle.
The exit code is 1 if a request is lost or runs too often, or if anything is left over."""

import argparse
import json
import random
import signal
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

from balancer.client import Client
from balancer.protocol.control.runtime_directory import path_of
from balancer.protocol.wire.reply import Reply
from tests.faults.scaling.cycle_jobs import DIRECTORY_VARIABLE, LEDGER, SPRUNG
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.cluster_processes import (
    children_of,
    held,
    marked,
    size_of,
    templates_of,
    workers_of,
    zombies_of,
)
from tests.support.processes import process_tree
from tests.support.waiting import PATIENCE_S, sample_until, wait_until

WORKERS_MAX = 3
SCALE_DOWN_AFTER_S = 0.02
JOB_MAX_S = 0.01
NEAR_S = 0.002
"""A request is sent just as an idle time ends if it misses that end by at most so much."""
GROWTH_MAX_BYTES = 2**20
"""For the second half of the cycles. The bounded lists of events and traces fill in the first. The
lists of failures and of ids with ``once`` do not, and the balancer was seen to take 512 KiB."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A line of the ledger. Its type is the step that the worker has reached."""

    type: str
    worker: str
    request: int | None
    at: float

    @property
    def pid(self) -> int:
        return int(self.worker.partition(".")[0])


@dataclass(frozen=True, slots=True)
class Sent:
    number: int
    once: bool
    at: float
    reply: Future[Reply]


@dataclass(slots=True)
class Report:
    counts: Counter[str] = field(default_factory=Counter)
    sizes: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)


class Cycles:
    """The steps of which the cycles are made, and the record of what was sent and killed."""

    def __init__(
        self, cluster: LaunchedCluster, client: Client, directory: Path, seed: int
    ) -> None:
        self.dice = random.Random(seed)
        self.sent: list[Sent] = []
        self.killed: set[str] = set()
        self.counts: Counter[str] = Counter()
        self._cluster = cluster
        self._client = client
        self._directory = directory
        self._threads = ThreadPoolExecutor(4 * WORKERS_MAX)
        self._entries: list[Entry] = []
        self._read_bytes = 0

    def ledger(self) -> list[Entry]:
        with (self._directory / LEDGER).open("rb") as file:
            file.seek(self._read_bytes)
            lines = [line for line in file if line.endswith(b"\n")]
        self._read_bytes += sum(map(len, lines))
        self._entries += [Entry(**json.loads(line)) for line in lines]
        return self._entries

    def latest(self, step: str) -> Entry:
        return next(one for one in reversed(self.ledger()) if one.type == step)

    def send(self) -> Future[Reply]:
        number = len(self.sent)
        once = self.dice.random() < 0.5
        request = (number, self.dice.uniform(0.0, JOB_MAX_S))
        reply = self._threads.submit(self._client.send, request, timeout=PATIENCE_S, once=once)
        self.sent.append(Sent(number, once, time.monotonic(), reply))
        return reply

    def send_burst(self) -> list[Future[Reply]]:
        return [self.send() for _ in range(self.dice.randint(1, WORKERS_MAX + 1))]

    @contextmanager
    def burst_held_at(self, step: str) -> Iterator[Entry]:
        """Send a burst, and hold the first worker that reaches the step until the block ends."""
        known = len(self.ledger())
        (self._directory / step).touch()
        self.send_burst()
        try:
            yield wait_until(
                lambda: next((one for one in self.ledger()[known:] if one.type == "held"), None),
                what=f"a worker that is {step}",
            )
        finally:
            (self._directory / SPRUNG).unlink(missing_ok=True)

    def kill(self, entry: Entry, step: str) -> None:
        with held(entry.pid) as target:
            assert target.send(signal.SIGKILL), f"worker {entry.worker} has ended while it was held"
        self.killed.add(entry.worker)
        self.counts[f"workers killed while {step}"] += 1

    def wait_for_rest(self) -> None:
        """Wait until every request has its reply, and no worker runs or is about to start."""
        for sent in self.sent[-4 * WORKERS_MAX :]:
            sent.reply.result()

        def is_at_rest() -> bool:
            self._cluster.log()  # empties the pipe
            return (
                not workers_of(self._cluster.launcher.pid) and not self._cluster.look()["workers"]
            )

        wait_until(is_at_rest, what="a pool without workers")


# --- the kinds of cycles ------------------------------------------------------------------------


def ask_as_the_idle_time_ends(cycles: Cycles) -> None:
    """The request may come before the worker is asked whether it is idle, or before its stop."""
    for reply in cycles.send_burst():
        reply.result()
    last = cycles.latest("worked")
    ends_at = last.at + SCALE_DOWN_AFTER_S
    time.sleep(max(0.0, ends_at + cycles.dice.uniform(-NEAR_S, NEAR_S) - time.monotonic()))
    is_near = abs(time.monotonic() - ends_at) <= NEAR_S
    cycles.send().result()
    if is_near:
        taker = "that worker" if cycles.latest("worked").worker == last.worker else "another"
        cycles.counts[f"requests sent just as a worker's idle time ended, run by {taker}"] += 1


def ask_while_one_leaves(cycles: Cycles) -> None:
    with cycles.burst_held_at("leaving"):
        cycles.send().result()


def kill_one_that_is(step: str) -> Callable[[Cycles], None]:
    def cycle(cycles: Cycles) -> None:
        with cycles.burst_held_at(step) as entry:
            cycles.send()
            cycles.kill(entry, step)

    return cycle


KINDS = (
    ask_as_the_idle_time_ends,
    kill_one_that_is("starting"),
    ask_as_the_idle_time_ends,
    kill_one_that_is("working"),
    ask_while_one_leaves,
    kill_one_that_is("leaving"),
)


def run(directory: Path, count: int, seed: int) -> Report:
    """Play so many cycles. The directory gets the ledger."""
    (directory / LEDGER).touch()
    report = Report()
    options = ["-w", f"0..{WORKERS_MAX}", "--scale-down-after", f"{SCALE_DOWN_AFTER_S}s"]
    # Not NEVER_S: a cancelled timer keeps its memory until it is due.
    for option in ("--try-timeout", "--stop-grace"):
        options += [option, f"{PATIENCE_S}s"]
    arguments = [
        "tests.faults.scaling.cycle_jobs:Worker",
        "--preload",
        "--deadline",
        "2m",
        *options,
    ]
    cluster = LaunchedCluster(*arguments, env={DIRECTORY_VARIABLE: str(directory)})
    with cluster, Client(cluster.address) as client:
        cycles = Cycles(cluster, client, directory, seed)
        warm_up = count // 2
        cycles.send()  # connects the client
        cycles.wait_for_rest()
        new = Holdings.of(cluster)
        _play(cycles, range(warm_up))
        warm = Holdings.of(cluster)
        _play(cycles, range(warm_up, count))
        _check_holdings(cluster, new, warm, report)
    if orphans := marked(f"{DIRECTORY_VARIABLE}={directory}"):
        report.problems.append(f"processes {orphans} outlive the cluster")
    report.problems += [*_wrong_endings(cycles), *_missing_closes(cycles)]
    report.counts = _count(cycles)
    return report


def _play(cycles: Cycles, numbers: range) -> None:
    for number in numbers:
        KINDS[number % len(KINDS)](cycles)
        cycles.wait_for_rest()
        cycles.counts["cycles"] += 1


# --- the checks ---------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Holdings:
    """What a cluster without workers takes up."""

    pids: set[int]
    files: set[Path]
    descriptors: dict[str, int]
    resident_bytes: dict[str, int]

    @staticmethod
    def of(cluster: LaunchedCluster) -> Holdings:
        launcher = cluster.launcher.pid
        (balancer,) = children_of(launcher, "balancer.router")
        (template,) = templates_of(launcher)
        pids = {"launcher": launcher, "balancer": balancer, "template": template}
        sizes = {name: size_of(pid) for name, pid in pids.items()}
        return Holdings(
            process_tree(launcher) | {*zombies_of(launcher)},
            set(path_of(cluster.name).rglob("*")),
            {name: size.descriptors for name, size in sizes.items()},
            {name: size.resident_bytes for name, size in sizes.items()},
        )

    def beyond(self, earlier: Holdings) -> Iterator[str]:
        if pids := self.pids - earlier.pids:
            yield f"the processes {pids} are new"
        if files := self.files - earlier.files:
            yield f"{len(files)} files are left, such as {min(files)}"
        for name, count in self.descriptors.items():
            if count > earlier.descriptors[name]:
                yield f"the {name} has {count} descriptors, and had {earlier.descriptors[name]}"


def _check_holdings(
    cluster: LaunchedCluster, new: Holdings, warm: Holdings, report: Report
) -> None:
    last = sample_until(lambda: Holdings.of(cluster), lambda now: not any(now.beyond(new)))
    report.problems += last.beyond(new)
    for name in last.descriptors:
        kibs = ", ".join(str(one.resident_bytes[name] // 1024) for one in (new, warm, last))
        descriptors = ", ".join(str(one.descriptors[name]) for one in (new, warm, last))
        report.sizes.append(f"{name}: {kibs} KiB; {descriptors} descriptors")
        if (grown := last.resident_bytes[name] - warm.resident_bytes[name]) > GROWTH_MAX_BYTES:
            report.problems.append(f"the {name} has grown by {grown // 1024} KiB")


def _wrong_endings(cycles: Cycles) -> Iterator[str]:
    """Each request runs once and gets its result. If its worker is killed in the middle of it, it
    runs a second time, or with ``once`` it gets a 503."""
    ledger = cycles.ledger()
    runs = Counter(one.request for one in ledger if one.type == "working")
    cut = {one.request for one in ledger if one.type == "held" and one.worker in cycles.killed}
    for sent in cycles.sent:
        reply = sent.reply.result()
        expected: tuple[int, int | None, int] = (200, sent.number, 1)
        if sent.number in cut:
            expected = (503, None, 1) if sent.once else (200, sent.number, 2)
        if (reply.status, reply.body, runs[sent.number]) != expected:
            yield f"request {sent.number} (once={sent.once}) ran {runs[sent.number]} times: {reply}"


def _missing_closes(cycles: Cycles) -> Iterator[str]:
    started = {one.worker for one in cycles.ledger()}
    closed = {one.worker for one in cycles.ledger() if one.type == "closed"}
    for worker in sorted(started - closed - cycles.killed):
        yield f"worker {worker} has ended without close()"


def _count(cycles: Cycles) -> Counter[str]:
    counts = cycles.counts.copy()
    ledger = cycles.ledger()
    counts["workers started"] = sum(one.type == "starting" for one in ledger)
    counts["workers closed"] = sum(one.type == "closed" for one in ledger)
    counts.update(f"replies with {sent.reply.result().status}" for sent in cycles.sent)
    counts["requests with once"] = sum(sent.once for sent in cycles.sent)
    times = [sent.at for sent in cycles.sent]
    leaving_since = {one.worker: one.at for one in ledger if one.type == "leaving"}
    closes = [(leaving_since[one.worker], one.at) for one in ledger if one.type == "closed"]
    counts["requests sent while close() ran"] = sum(
        any(begin <= at <= end for begin, end in closes) for at in times
    )
    return counts


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.faults.scaling.cycles", description=__doc__
    )
    parser.add_argument("--cycles", type=int, default=1000, help="how many (1000)")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    arguments = parser.parse_args()
    if arguments.cycles < len(KINDS):
        parser.error(f"--cycles must be at least {len(KINDS)}")
    print(f"{arguments.cycles} cycles, seed {arguments.seed}", flush=True)
    with TemporaryDirectory(prefix="cycles-") as directory:
        report = run(Path(directory), arguments.cycles, arguments.seed)
    print(*(f"{count:7} {name}" for name, count in sorted(report.counts.items())), sep="\n")
    print("at the start, in the middle and at the end:", *report.sizes, sep="\n  ")
    print(*report.problems or ["nothing is lost, repeated or left over"], sep="\n")
    return 1 if report.problems else 0


if __name__ == "__main__":
    sys.exit(main())
