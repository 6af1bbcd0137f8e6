"""The command ``bench``: find the cluster, run the load and print the result."""

import contextlib
import json
import signal
import sys
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from time import monotonic

from balancer.cli.arguments import FAILED, INTERRUPTED, OK, fail
from balancer.cli.bench.load_generator import LoadGenerator
from balancer.cli.bench.progress import Progress
from balancer.cli.bench.recorder import RunStats
from balancer.cli.bench.report import render
from balancer.cli.bench.result import Result, Run, result
from balancer.cli.bench.schedule import Plan, schedule_of
from balancer.cli.bench.worker_killer import WorkerKiller
from balancer.cli.bench_arguments import BenchArguments, parse_bench
from balancer.cli.cluster_commands import fail_without_cluster
from balancer.cli.shared_options import select_cluster
from balancer.config.checked_values import ConfigError
from balancer.config.file_and_environment import read_file, read_texts
from balancer.control.queries import NotRunning, ask
from balancer.net.keys.key_file import KeyFile, KeyFileError
from balancer.text.command_name import TO_TYPE


def bench(argv: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run the command. Return 0 if every request was answered with status 200, 1 if not, and 130
    after Ctrl-C."""
    arguments = parse_bench(argv)
    name = select_cluster(arguments.cluster, environ)
    try:
        address, cluster = _find(arguments, name)
        found = _measure(arguments.plan, address, cluster, _key_file(arguments, environ))
    except NotRunning as error:
        return fail_without_cluster(name, error)
    except KeyboardInterrupt:
        return INTERRUPTED
    if isinstance(found, str):
        return fail(found, FAILED)
    _print(found, arguments.as_json)
    if found["interrupted"]:
        return INTERRUPTED
    return OK if found["sent"] == found["ok"] > 0 else FAILED


def _find(arguments: BenchArguments, name: str) -> tuple[str, str | None]:
    """Return the address to load, and the name of the cluster if that is known. Raise NotRunning if
    a cluster is needed and there is none."""
    if arguments.address and arguments.plan.kill_every_s is None:
        return arguments.address, None
    bind = str(ask(name, "status")["cluster"]["bind"])
    if arguments.address not in (None, bind):
        raise ConfigError(
            f"cluster {name!r} listens on {bind}, not on {arguments.address}: --kill-every would "
            "kill workers of another cluster than the one under load; say which with --name"
        )
    return bind, name


def _key_file(arguments: BenchArguments, environ: Mapping[str, str]) -> str | None:
    """Return the key file, from the same sources as for a cluster. Raise ConfigError if it cannot
    be used."""
    flags = arguments.cluster
    key: str | None = {**read_file(flags, environ).settings, **read_texts(flags, environ)}.get(
        "key"
    )
    try:
        return key and KeyFile(key).path
    except KeyFileError as error:
        raise ConfigError(str(error)) from None


def _measure(plan: Plan, address: str, cluster: str | None, key: str | None) -> Result | str:
    """Run the load and return its result, or an error text if no connection was established."""
    started_at, wall_time = monotonic(), datetime.now(UTC).isoformat(timespec="milliseconds")
    stats, schedule = RunStats(plan.duration_s), schedule_of(plan)
    load = LoadGenerator(address, plan, schedule, stats, started_at, key)
    progress = Progress(sys.stderr, plan.duration_s)
    with _interrupting(load) as interrupts, _killing(plan, cluster, started_at) as killer:

        def on_tick(now_s: float) -> None:
            if killer is not None:
                killer.record_kills(stats)
            progress.draw(now_s, stats)

        took_s = load.run(on_tick)
        progress.clear()
    if killer is not None:
        killer.record_kills(stats)
    if load.is_unreachable and not interrupts:
        return _nothing_there(address)
    if load.refusal:
        return load.refusal
    run = Run(cluster, address, wall_time, took_s, bool(interrupts))
    return result(run, plan, schedule, stats)


@contextlib.contextmanager
def _interrupting(load: LoadGenerator) -> Iterator[list[int]]:
    """Stop the load at Ctrl-C, so that the results so far are printed. The list is not empty
    then."""
    interrupts: list[int] = []

    def stop(number: int, _: object) -> None:
        interrupts.append(number)
        load.stop()

    before = signal.signal(signal.SIGINT, stop)
    try:
        yield interrupts
    finally:
        signal.signal(signal.SIGINT, before)


@contextlib.contextmanager
def _killing(plan: Plan, cluster: str | None, started_at: float) -> Iterator[WorkerKiller | None]:
    if plan.kill_every_s is None or cluster is None:
        yield None
        return
    killer = WorkerKiller(cluster, plan.kill_every_s, plan.duration_s, started_at)
    killer.start()
    try:
        yield killer
    finally:
        killer.stop()


def _print(found: Result, as_json: bool) -> None:
    text = json.dumps(found, indent=2) + "\n" if as_json else render(found)
    sys.stdout.write(text)
    sys.stdout.flush()


def _nothing_there(address: str) -> str:
    start = f"{TO_TYPE} --bind {address}"
    return f"nothing answers at {address}; start a cluster there with: {start}"
