"""``python -m tests.faults.chaos``: break a real cluster in every way for a while, and judge it.

The faults come in rounds of 12 s. After each round the load pauses until every request has ended.
A good request that may run again is "patient": it has a deadline of 120 s, and nothing excuses a
504 for it. Every third round leaves the balancer alone, because a client that sends its calls again
hides a forgotten one. The simulation judges how soon a request fails over.

The checks look at what happened and in which order, so they also hold on a busy machine. A state
that must come, such as a whole pool, is awaited for at least a minute. Only these failures are
allowed:

deadline, unreachable  the request is not patient (it has once, is in a hurry, crashes, hangs, or is
                       declined by all), and its deadline has come
queue_full             the request is not patient
a lost connection      a fault has cut it; three faults, if the client may still send the call again
exhausted              the reply lists a lost attempt, and the request has once or has been to every
                       worker that could answer it; or the cluster was stopped
poisoned               the reply lists three lost attempts
draining               the cluster was stopped

A cut or a stop no longer counts for a client once a later call of that client has been answered. An
attempt counts as lost only if it used its whole try_timeout, or after the first fault that takes a
worker. The run sets revive_grace and retry_budget so high that neither may refuse a request. A
forgotten request with once is not noticed here, but in the simulation.

No two runs of one request may overlap, even if its client has sent it again. To test that,
connections are cut and the balancer is killed while calls run. The one exception, which the report
counts, is a run in a worker without a supervisor. The cluster does not hedge.

With --preload, the template is also killed and frozen, and the run looks for processes and
descriptors that are left over. With --stop-first, which a quarter of the seeds draw, each slot has
a lock that no second process may find taken. With --workers-min, the starts and stops of workers
are counted. --sabotage plants bugs that the checks must find.
"""

import argparse
import asyncio
import os
import random
import shutil
import sys
import tempfile
from collections import Counter
from pathlib import Path

from tests.faults.chaos.configuration import WORKERS, Jobs
from tests.faults.chaos.cuts import FAULTS_WITH_A_CALL
from tests.faults.chaos.faults import FAULTS, LANE_FAULTS, TEMPLATE_FAULTS
from tests.faults.chaos.run import Verdict, run
from tests.faults.chaos.sabotage import SABOTAGES, play_all

VIOLATIONS_SHOWN = 30
BATCH_SIZES = (1, 4, 16)
STOP_FIRST_SHARE = 0.25
JOB_KINDS = ("plain", "async")


def main() -> int:
    arguments = _arguments()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # or each new process compiles its imports
    if arguments.sabotage:
        return play_all(arguments.sabotage)
    kinds = arguments.faults.split(",") if arguments.faults else None
    directory = Path(arguments.keep or tempfile.mkdtemp(prefix="chaos-")).resolve()
    directory.mkdir(exist_ok=True)
    print(f"chaos for {arguments.seconds:g} s, seed {arguments.seed}, histories in {directory}")
    seed = arguments.seed
    jobs = _jobs(arguments)
    batch_sizes = BATCH_SIZES if jobs.concurrency == 1 else (1,)
    batch_max = arguments.batch_max or random.Random(f"batches {seed}").choice(batch_sizes)
    print(f"a free worker may be handed {batch_max} at once")
    if jobs.stops_first:
        print("a worker stops before its replacement starts")
    if jobs.concurrency > 1:
        print(
            f"a worker runs {jobs.concurrency} {'async' if jobs.is_async else 'plain'} jobs at once"
        )
    playing = run(
        directory,
        arguments.seconds,
        seed,
        kinds,
        arguments.pace,
        batch_max,
        jobs=jobs,
        has_preload=arguments.preload,
        workers_min=arguments.workers_min,
    )
    verdict = asyncio.run(playing)
    if not verdict.violations and not arguments.keep:
        shutil.rmtree(directory)
    return report(verdict)


def _jobs(arguments: argparse.Namespace) -> Jobs:
    kinds = JOB_KINDS if arguments.concurrency > 1 else ("plain",)
    kind = arguments.jobs or random.Random(f"jobs {arguments.seed}").choice(kinds)
    is_drawn = random.Random(f"stop first {arguments.seed}").random() < STOP_FIRST_SHARE
    return Jobs(arguments.concurrency, kind == "async", arguments.stop_first or is_drawn)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.faults.chaos",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seconds", type=float, default=30.0, help="how long to break things (30)")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    parser.add_argument("--faults", help=f"only these, with commas: {', '.join(FAULTS)}")
    parser.add_argument("--pace", type=float, default=1.0, help="so many times as often (1)")
    parser.add_argument("--batch-max", type=int, help="as for the cluster (drawn by the seed)")
    parser.add_argument("--stop-first", action="store_true", help="as for the cluster (drawn, too)")
    parser.add_argument("--preload", action="store_true", help="and break the template, too")
    parser.add_argument("--concurrency", type=int, default=1, help="and a caller for each lane")
    parser.add_argument(
        "--workers-min",
        type=int,
        choices=range(WORKERS),
        default=WORKERS,
        help=f"a range from this number to {WORKERS}, and pauses in the load",
    )
    parser.add_argument("--jobs", choices=JOB_KINDS, help="plain, or drawn with --concurrency")
    parser.add_argument("--sabotage", choices=[*SABOTAGES, "all"], help="see a bug being found")
    parser.add_argument("--keep", help="the directory for the histories and the cluster's log")
    arguments = parser.parse_args()
    if unknown := set((arguments.faults or "").split(",")) - {"", *FAULTS}:
        parser.error(f"no faults of ours: {', '.join(sorted(unknown))}")
    if not arguments.preload and TEMPLATE_FAULTS.keys() & (arguments.faults or "").split(","):
        parser.error("the faults of the template need --preload")
    if arguments.concurrency == 1 and LANE_FAULTS.keys() & (arguments.faults or "").split(","):
        parser.error(f"{', '.join(LANE_FAULTS)} needs --concurrency")
    if min(arguments.seconds, arguments.pace, arguments.concurrency) <= 0:
        parser.error("--seconds, --pace and --concurrency must be above 0")
    if arguments.keep and list(Path(arguments.keep).glob("*.jsonl")):
        parser.error(f"{arguments.keep} holds the histories of another run")
    return arguments


def report(verdict: Verdict) -> int:
    """Print what there is to tell; the exit status tells whether a promise or the run failed."""
    history = verdict.history
    endings = Counter(
        f"{operation.kind}: {outcome.label}" for operation, outcome in history.endings()
    )
    answered = sum(outcome.status == 200 for _, outcome in history.endings())
    print(
        f"{len(history.operations)} operations, {answered} of them answered with 200, "
        f"{len(history.runs)} executions, "
        f"{verdict.injected.total()} faults; well again within {verdict.healed_within_s:.1f} s; "
        f"the balancer took {verdict.baseline} before and {verdict.final} after, "
        f"and none grew by more than {verdict.growth_bytes / 2**20:.1f} MiB"
    )
    print(
        f"{len(verdict.waits_s)} rounds; after their faults, the open requests took "
        f"{sum(verdict.waits_s):.1f} s in all, and at most {max(verdict.waits_s):.1f} s"
    )
    if history.concurrency > 1:
        print(f"a worker had up to {history.most_at_once()} executions under way")
    if verdict.is_fork:
        print(f"{sum(verdict.is_fork.values())} of {len(verdict.is_fork)} workers seen were forks")
    if verdict.scaling:
        _print_counts("workers", verdict.scaling)
    _print_counts("faults", verdict.injected)
    _print_counts("endings", endings)
    _print_counts("cuts", verdict.cuts)
    _print_counts("calls cut while they ran, and sent again", verdict.resent)
    _print_counts("excused overlaps", verdict.overlaps)
    _print_counts("violations", Counter(violation.check for violation in verdict.violations))
    for violation in verdict.violations[:VIOLATIONS_SHOWN]:
        print(f"  {violation}")
    found = len(verdict.violations)
    if missed := [kind for kind, count in verdict.injected.items() if not count]:
        print(f"faults that could not be injected: {', '.join(missed)}")
    if is_rigid := 0 in verdict.scaling.values():
        print("the pool did not both grow and shrink during the faults")
    if is_uncut := not verdict.resent and not FAULTS_WITH_A_CALL.isdisjoint(verdict.injected):
        print("no call was cut while it ran, and then answered")
    print(f"{found} violation{'s' if found > 1 else ''}" if found else "no promise broken")
    return 1 if found or missed or is_rigid or is_uncut else 0


def _print_counts(title: str, counts: Counter[str]) -> None:
    print(f"{title}: " + (", ".join(f"{name} {n}" for name, n in counts.most_common()) or "none"))


if __name__ == "__main__":
    sys.exit(main())
