"""The command ``bench``: find the cluster, run the load and print the result."""

import contextlib
import json
import os
import signal
import sys
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from time import monotonic
from typing import TextIO

from balancer.cli.arguments import FAILED, INTERRUPTED, OK, fail, select_cluster
from balancer.cli.bench.arguments import BenchArguments, parse_bench
from balancer.cli.bench.load_generator import LoadGenerator
from balancer.cli.bench.report import bar, render
from balancer.cli.bench.results import Result, Run, RunStats, result
from balancer.cli.bench.schedule import Plan, schedule_of
from balancer.cli.bench.worker_killer import WorkerKiller
from balancer.cli.cluster_commands import fail_without_cluster
from balancer.config.checked_values import ConfigError
from balancer.config.file_and_environment import read_settings
from balancer.control.queries import NotRunning, ask
from balancer.net.keys.key_file import KeyFile, KeyFileError
from balancer.text.command_name import TO_TYPE
from balancer.text.number_format import number

BAR_COLUMNS = 20
DRAW_EVERY_S = 0.2
_CLEAR = "\r\x1b[K"


def bench(argv: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run the benchmark. Return 0 if every request got status 200, 1 if not, and 130 after
    Ctrl-C."""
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
    print(
        json.dumps(found, indent=2) + "\n" if arguments.as_json else render(found),
        end="",
        flush=True,
    )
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
    key: str | None = read_settings(arguments.cluster, environ).get("key")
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
        start = f"{TO_TYPE} --bind {address}"
        return f"nothing answers at {address}; start a cluster there with: {start}"
    if load.refusal:
        return load.refusal
    run = Run(cluster, address, wall_time, took_s, bool(interrupts))
    return result(run, plan, schedule, stats)


@contextlib.contextmanager
def _interrupting(load: LoadGenerator) -> Iterator[list[int]]:
    """Make Ctrl-C stop the load, so that the results so far are printed. Yield a list of the
    signals received."""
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


class Progress:
    """A progress line that is redrawn in place. Writes nothing unless ``stream`` is a terminal."""

    def __init__(self, stream: TextIO, duration_s: float) -> None:
        self._stream = stream
        self._duration_s = duration_s
        self._is_shown = stream.isatty()
        self._drawn_at_s = 0.0
        self._answered_then = 0

    def draw(self, now_s: float, stats: RunStats) -> None:
        since_s = now_s - self._drawn_at_s
        if self._is_shown and since_s >= DRAW_EVERY_S:
            rate_per_s = (stats.answered - self._answered_then) / since_s
            self._drawn_at_s, self._answered_then = now_s, stats.answered
            line = progress_line(now_s, self._duration_s, stats, rate_per_s)
            self._write(_CLEAR + line[: self._columns() - 1])

    def clear(self) -> None:
        if self._is_shown:
            self._write(_CLEAR)

    def _columns(self) -> int:
        try:
            return os.get_terminal_size(self._stream.fileno()).columns or 80
        except OSError:
            return 80

    def _write(self, text: str) -> None:
        self._stream.write(text)
        self._stream.flush()


def progress_line(now_s: float, duration_s: float, stats: RunStats, rate_per_s: float) -> str:
    """Return the progress line: a bar, the answers, their rate and the failures."""
    done_s = min(now_s, duration_s)
    parts = [
        f"▕{bar(done_s, duration_s, BAR_COLUMNS):<{BAR_COLUMNS}}▏{done_s:.1f}/{duration_s:g} s",
        f"{number(stats.answered)} answers",
        f"{number(round(rate_per_s))}/s",
        f"{number(stats.failed.count)} failed",
    ]
    if stats.kills:
        parts.append(f"{number(stats.kills)} killed")
    if now_s > duration_s and stats.open_now:
        parts.append(f"waiting for {number(stats.open_now)}")
    return "  ".join(parts)
