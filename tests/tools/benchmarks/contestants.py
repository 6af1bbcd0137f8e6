"""Who is measured: each started fresh for a turn, with the load that fits it, and stopped after."""

import json
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from balancer.protocol.net.keys.curve import new_secret
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.cluster_processes import children_of
from tests.support.machines.key_files import write_keys
from tests.support.measured_processes import Peer, PeerFailed, deadline, peer
from tests.support.ports import free_address
from tests.support.processes import process_tree
from tests.support.waiting import PATIENCE_S
from tests.tools.benchmarks.plans import Outcome, Plan

PLAN_SPARE_S = 60.0
"""What warm-up and the last answers may take beside the time of the plan itself."""
ECHO = "tests.tools.benchmarks.jobs:echo"
WORK = "tests.tools.benchmarks.jobs:work"


@dataclass(frozen=True, slots=True)
class Setting:
    """What a contestant is started with, and under which title its figures are shown."""

    workers: int = 4
    job: str = ECHO
    has_fresh_workers: bool = False
    """Whether the peers' workers are started one by one, as ours are, and not forked from one
    process: what they share in memory is not the same then."""


@dataclass(frozen=True, slots=True)
class Running:
    """A contestant that runs, with its load process."""

    load: Peer
    pids: list[int] = field(default_factory=list)
    """All of its processes but those that the load itself has started."""
    endpoint: str = ""
    balancer_pid: int | None = None
    worker_pids: list[int] = field(default_factory=list)

    def run(self, plan: Plan) -> Outcome:
        """PeerFailed if not every request was answered, and with its echo."""
        with deadline(plan.seconds + PLAN_SPARE_S, "the load"):
            self.load.tell({"plan": plan.to_words(), "pids": self.pids})
            outcome = Outcome.from_words(self.load.hear())
        if outcome.ended:
            raise PeerFailed(f"{outcome.ended} of its processes ended under the load")
        if not outcome.answered or outcome.wrong or outcome.unanswered:
            sent = outcome.answered + outcome.wrong + outcome.unanswered
            raise PeerFailed(
                f"of {sent} requests {outcome.wrong} were not answered with their echo, "
                f"{outcome.unanswered} not at all"
            )
        return outcome


Open = Callable[[Setting], AbstractContextManager[Running]]


@contextmanager
def crew(setting: Setting, endpoint: str) -> Iterator[tuple[list[str], list[int]]]:
    """Plain REP workers that are ready: their endpoints and pids."""
    words: list[dict[str, Any]] = []
    with ExitStack() as stack:
        while len(words) < setting.workers:
            count = 1 if setting.has_fresh_workers else setting.workers
            arguments = (setting.job, endpoint, str(len(words)), str(count))
            process = stack.enter_context(
                peer("tests.tools.benchmarks.baselines.rep_worker", *arguments)
            )
            with deadline(PATIENCE_S, "the workers' start"):
                words += [process.hear() for _ in range(count)]
        yield [word["endpoint"] for word in words], [word["pid"] for word in words]


@contextmanager
def open_direct(setting: Setting) -> Iterator[Running]:
    """The client's DEALER connected to all workers, in turn and whether or not they are busy."""
    with crew(setting, "tcp://127.0.0.1:*") as (endpoints, pids), dealer(*endpoints) as load:
        yield Running(load, pids, worker_pids=pids)


def behind(module: str) -> Open:
    """A balancer process of the peers between client and workers."""

    @contextmanager
    def open_balancer(setting: Setting) -> Iterator[Running]:
        with (
            tempfile.TemporaryDirectory(prefix="bench-") as directory,
            crew(setting, f"ipc://{directory}/{{number}}") as (endpoints, pids),
            peer(module, json.dumps(endpoints), "tcp://127.0.0.1:*") as balancer,
        ):
            with deadline(PATIENCE_S, "the balancer's start"):
                endpoint = balancer.hear()["endpoint"]
            with dealer(endpoint) as load:
                yield Running(load, [*pids, balancer.pid], endpoint, balancer.pid, pids)

    return open_balancer


def ours(*options: str, through_client: bool = False) -> Open:
    """Our own cluster: its launcher, its balancer and its workers all count."""

    @contextmanager
    def open_cluster(setting: Setting) -> Iterator[Running]:
        with (
            started_cluster(setting, *options) as cluster,
            _loaded(cluster, through_client=through_client) as running,
        ):
            yield running

    return open_cluster


@contextmanager
def open_with_key(setting: Setting) -> Iterator[Running]:
    """Our own with CURVE between client and cluster."""
    with tempfile.TemporaryDirectory() as folder:
        key = write_keys(Path(folder, "cluster.key"), new_secret())
        with started_cluster(setting, "--key", key) as cluster, _loaded(cluster, key) as running:
            yield running


def with_endpoints(*, has_key: bool) -> Open:
    """Our own with workers on tcp. The client uses ipc, so only the workers need the key."""

    @contextmanager
    def open_cluster(setting: Setting) -> Iterator[Running]:
        with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
            key = ["--key", write_keys(Path(folder, "key"), new_secret())] if has_key else []
            addresses = [free_address() for _ in range(setting.workers)]
            workers = [
                peer("balancer.worker", setting.job, "--bind", one, *key) for one in addresses
            ]
            roots = [stack.enter_context(worker).pid for worker in workers]
            config = Path(folder, "cluster.toml")
            config.write_text(f"[[pool]]\nendpoints = {addresses}")
            cluster = LaunchedCluster("--config", str(config), *key, bind=f"ipc://{folder}/clients")
            roots.append(stack.enter_context(cluster).launcher.pid)
            cluster.wait_for_workers(setting.workers)
            pids = [pid for root in roots for pid in process_tree(root)]
            yield Running(stack.enter_context(dealer(cluster.address)), pids, cluster.address)

    return open_cluster


@contextmanager
def started_cluster(setting: Setting, *options: str) -> Iterator[LaunchedCluster]:
    cluster = LaunchedCluster(setting.job, "-w", str(setting.workers), *options)
    cluster.start()
    with closing(cluster):
        cluster.wait_for_log("ready on")
        cluster.wait_for_workers(setting.workers)
        yield cluster


@contextmanager
def _loaded(
    cluster: LaunchedCluster, key: str = "", *, through_client: bool = False
) -> Iterator[Running]:
    pids = sorted(process_tree(cluster.launcher.pid))
    [balancer_pid] = children_of(cluster.launcher.pid, "balancer.router")
    worker_pids = children_of(cluster.launcher.pid, "balancer.worker")
    address = cluster.address
    with client_load(address, "client") if through_client else dealer(address, key=key) as load:
        yield Running(load, pids, cluster.address, balancer_pid, worker_pids)


def dealer(*endpoints: str, key: str = "") -> AbstractContextManager[Peer]:
    return peer("tests.tools.benchmarks.dealer_load", json.dumps(endpoints), key)


def client_load(address: str, way: str) -> AbstractContextManager[Peer]:
    return peer("tests.tools.benchmarks.client_load", address, way)


def within(kind: str) -> Open:
    """A pool in the client's own process, whose load is started with it."""

    @contextmanager
    def open_pool(setting: Setting) -> Iterator[Running]:
        arguments = (kind, setting.job, str(setting.workers))
        with peer("tests.tools.benchmarks.executor_load", *arguments) as load:
            yield Running(load)

    return open_pool


def usable() -> tuple[list[str], list[str]]:
    """The contestants that can be had here, and in words why the others cannot."""
    if find_spec("pebble") is not None:
        return [*CONTESTANTS], []
    advice = "pebble: not installed, pip install -e '.[bench]' does it"
    return [name for name in CONTESTANTS if name != "pebble"], [advice]


BATCH_OPTIONS = ("--batch-max", "32")


def options_of(contestant: str) -> tuple[str, ...]:
    """What one of ours is started with, for whoever starts it by hand."""
    return BATCH_OPTIONS if contestant == "batch" else ()


CONTESTANTS: dict[str, Open] = {
    "direct": open_direct,
    "proxy": behind("tests.tools.benchmarks.baselines.proxy_balancer"),
    "loop": behind("tests.tools.benchmarks.baselines.loop_balancer"),
    "executor": within("executor"),
    "pool": within("pool"),
    "pebble": within("pebble"),
    "cluster": ours(),
    "batch": ours(*BATCH_OPTIONS),
    "client": ours(through_client=True),
    "client+batch": ours(*BATCH_OPTIONS, through_client=True),
    "key": open_with_key,
    "tcp": with_endpoints(has_key=False),
    "tcp+key": with_endpoints(has_key=True),
}
