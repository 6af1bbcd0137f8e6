"""The command ``bench``: find the cluster, run the load and print the result."""

import contextlib
import signal
import sys
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from time import monotonic

from balancer.cli.arguments import FAILED, INTERRUPTED, OK, fail, select_cluster
from balancer.cli.bench.arguments import BenchArguments, parse_bench
from balancer.cli.bench.load_generator import LoadGenerator
from balancer.cli.bench.report import bar, render
from balancer.cli.bench.results import Result, Run, RunStats, result
from balancer.cli.bench.schedule import BenchPlan
from balancer.cli.bench.worker_killer import WorkerKiller
from balancer.cli.cluster_commands import fail_without_cluster, terminal_width
from balancer.cli.events_and_trace import print_json
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.file_and_environment import read_settings
from balancer.protocol.control.queries import NotRunning, ask
from balancer.protocol.net.keys.key_file import KeyFile, KeyFileError
from balancer.system.text.number_format import number
from balancer.system.text.run_and_install_commands import TO_TYPE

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
    if arguments.as_json:
        print_json(found)
    else:
        print(render(found), end="", flush=True)
    if found["interrupted"]:
        return INTERRUPTED
    return OK if found["sent"] == found["ok"] > 0 else FAILED


def _find(arguments: BenchArguments, name: str) -> tuple[str, str | None]:
    """Return the address to benchmark, and the name of its cluster if that is known. Raise
    NotRunning if a cluster is needed and there is none."""
    if arguments.address and arguments.plan.kill_every_s is None:
        return arguments.address, None
    bind = str(ask(name, "status")["cluster"]["bind"])
    if arguments.address not in (None, bind):
        raise ConfigError(
            f"cluster {name!r} listens on {bind}, not on {arguments.address}: --kill-every would "
            "kill the workers of a cluster that is not under load; select the right cluster with "
            "--name"
        )
    return bind, name


def _key_file(arguments: BenchArguments, environ: Mapping[str, str]) -> str | None:
    """Return the path of the secret key file from the flags, the environment or the TOML file.
    Raise ConfigError if it cannot be used."""
    key: str | None = read_settings(arguments.cluster, environ).get("key")
    try:
        return key and KeyFile(key).path
    except KeyFileError as error:
        raise ConfigError(str(error)) from None


def _measure(plan: BenchPlan, address: str, cluster: str | None, key: str | None) -> Result | str:
    """Run the load and return its result, or an error text if no connection was established or the
    key was refused."""
    started_at = monotonic()
    wall_time = datetime.now(UTC).isoformat(timespec="milliseconds")
    load = LoadGenerator(address, plan, started_at, key)
    progress = Progress(plan.duration_s)
    killer = None

    def on_tick(now_s: float) -> None:
        if killer is not None:
            killer.record_kills(load.stats)
        progress.draw(now_s, load.stats)

    with contextlib.ExitStack() as at_end:
        # During the run, Ctrl-C only stops the load, so that the results so far are printed. The
        # inner call installs that handler, and the callback restores the previous one.
        at_end.callback(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, load.interrupt))
        if plan.kill_every_s is not None and cluster is not None:
            killer = WorkerKiller(cluster, plan.kill_every_s, plan.duration_s, started_at)
            killer.start()
            at_end.callback(killer.record_kills, load.stats)
            at_end.callback(killer.stop)
        took_s = load.run(on_tick)
        progress.clear()
    if load.is_unreachable and not load.is_interrupted:
        start = f"{TO_TYPE} --bind {address}"
        return f"nothing answers at {address}; start a cluster there with: {start}"
    if load.refusal:
        return load.refusal
    run = Run(cluster, address, wall_time, took_s, load.is_interrupted)
    return result(run, plan, load.schedule, load.stats)


class Progress:
    """A progress line that is redrawn in place. Writes nothing unless stderr is a terminal."""

    def __init__(self, duration_s: float) -> None:
        self._duration_s = duration_s
        self._is_shown = sys.stderr.isatty()
        self._drawn_at_s = 0.0
        self._answered_then = 0

    def draw(self, now_s: float, stats: RunStats) -> None:
        since_s = now_s - self._drawn_at_s
        if self._is_shown and since_s >= DRAW_EVERY_S:
            rate_per_s = (stats.answered - self._answered_then) / since_s
            self._drawn_at_s = now_s
            self._answered_then = stats.answered
            line = progress_line(now_s, self._duration_s, stats, rate_per_s)
            width = terminal_width(sys.stderr.fileno()) or 80
            print(_CLEAR + line[: width - 1], end="", file=sys.stderr, flush=True)

    def clear(self) -> None:
        if self._is_shown:
            print(_CLEAR, end="", file=sys.stderr, flush=True)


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
