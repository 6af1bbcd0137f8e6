"""Overload this project and HAProxy with gunicorn, and print how much work each answers in time.

The exit code is 1 if this project answers less than 90 % of its capacity, fails a request 2 s after
the overload, or refuses one without saying that and when it can be sent again. The run needs about
one idle core.

Requests arrive at random times, with a timeout of 3 s. A job sleeps for 0.2 s (equal) or for 0.05
to 1 s (mixed). After the overload, the four workers get half of their capacity for 10 s. The six
loads of a system run side by side, and the systems one after the other with the same arrivals.

The cluster has its default options. HAProxy has four gunicorn sync workers with "maxconn 1" each.
Its "timeout queue" is the client's timeout, or tuned to leave time for the longest job.

"Work" is the seconds of the jobs that were answered in time during the overload, as a share of the
workers' time. "Failed afterwards" counts among the requests that were sent 2 s or more after the
overload. "Refused after" is the median time until a 503.
"""

import argparse
import asyncio
import json
import random
import signal
import sys
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path
from statistics import median
from time import monotonic

from balancer import AsyncClient
from tests.support.cluster import LaunchedCluster
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S
from tests.tools.comparison import programs
from tests.tools.comparison.clusters import STOPPED_WITH_US, gunicorn, started

WORKERS = 4
TIMEOUT_S = 3.0
FACTORS = (1.5, 3, 10)
JOBS_S = {"equal": (0.2, 0.2), "mixed": (0.05, 1.0)}
"""The shortest and the longest job. The lengths between them are equally likely."""
CALM_S, CALM_FACTOR = 10.0, 0.5
RECOVERY_S = 2.0
WORK_MIN = 0.9
NO_RESPONSE = 0

# Without "option abortonclose": it frees the slot of a worker that is still busy.
HAPROXY = """\
defaults
    mode http
    timeout connect 1s
    timeout client 30s
    timeout server 10s
    timeout queue {queue_s:g}s

listen jobs
    bind 127.0.0.1:{port}
    balance leastconn
"""

Send = Callable[[float], Awaitable[tuple[int, bool]]]
"""Sends a job of this length. Returns the status, and whether the reply says that the job has not
run and when to try again."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of one request. ``due_s`` counts from the start of the overload."""

    due_s: float
    job_s: float
    took_s: float
    status: int
    invites_retry: bool = False

    @property
    def is_answered(self) -> bool:
        return self.status == 200 and self.took_s <= TIMEOUT_S


@dataclass(frozen=True, slots=True)
class Figures:
    """What one load found."""

    work: float
    """Seconds of the jobs answered in time during the overload, for each second of a worker."""
    failed_after: int
    sent_after: int
    refusal_s: float | None
    timeouts: int
    refusals: int
    bare_refusals: int
    """Those that do not invite a retry."""

    @property
    def is_good(self) -> bool:
        return self.work >= WORK_MIN and not self.failed_after and not self.bare_refusals

    def cells(self, is_own: bool) -> list[str]:
        return [
            f"{100 * self.work:.0f} %",
            f"{self.failed_after} of {self.sent_after}",
            "-" if self.refusal_s is None else f"{self.refusal_s:.2f} s",
            str(self.timeouts) if is_own else "-",
            f"{self.refusals - self.bare_refusals:,} of {self.refusals:,}" if is_own else "-",
        ]


def figures(outcomes: Sequence[Outcome], seconds: float) -> Figures:
    during = [one for one in outcomes if one.due_s + one.took_s <= seconds]
    after = [one for one in outcomes if one.due_s >= seconds + RECOVERY_S]
    refused = [one for one in outcomes if one.status == 503]
    return Figures(
        work=sum(one.job_s for one in during if one.is_answered) / (WORKERS * seconds),
        failed_after=sum(not one.is_answered for one in after),
        sent_after=len(after),
        refusal_s=median(one.took_s for one in refused) if refused else None,
        timeouts=sum(one.status == 504 for one in outcomes),
        refusals=len(refused),
        bare_refusals=sum(not one.invites_retry for one in refused),
    )


def plan(jobs: str, factor: float, seconds: float, seed: int) -> list[tuple[float, float]]:
    """Return the time and the length of each job. The arrivals are a Poisson process."""
    dice = random.Random(f"{seed} {jobs} {factor}")
    capacity_per_s = WORKERS / (sum(JOBS_S[jobs]) / 2)
    planned = []
    for due_s, end_s, load in ((0.0, seconds, factor), (seconds, seconds + CALM_S, CALM_FACTOR)):
        while (due_s := due_s + dice.expovariate(load * capacity_per_s)) < end_s:
            planned.append((due_s, dice.uniform(*JOBS_S[jobs])))
    return planned


async def offer(send: Send, planned: Sequence[tuple[float, float]]) -> list[Outcome]:
    """Send each job when it is due, whether or not the earlier ones are answered."""

    async def ask(due_s: float, job_s: float) -> Outcome:
        status, invites_retry = await send(job_s)
        return Outcome(due_s, job_s, monotonic() - start - due_s, status, invites_retry)

    start, tasks = monotonic(), []
    for due_s, job_s in planned:
        await asyncio.sleep(start + due_s - monotonic())
        tasks.append(asyncio.create_task(ask(due_s, job_s)))
    return await asyncio.gather(*tasks)


async def post(port: int, job_s: float) -> tuple[int, bool]:
    """Send a job on a new connection. Wait a little beyond the timeout, to see a late error."""
    body = json.dumps({"sleep_s": job_s})
    head = f"POST / HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close\r\n"
    head += f"X-Timeout: {TIMEOUT_S:g}s\r\nContent-Length: {len(body)}\r\n\r\n"
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        try:
            writer.write((head + body).encode())
            response = await asyncio.wait_for(reader.read(), TIMEOUT_S + 0.25)
        finally:
            writer.close()
    except TimeoutError, OSError:
        return NO_RESPONSE, False
    invites_retry = b'"may_have_run": false' in response and b"\nretry-after:" in response.lower()
    return int(response.split()[1]) if response else NO_RESPONSE, invites_retry


@asynccontextmanager
async def open_own(by_http: bool) -> AsyncIterator[Send]:
    async def send(job_s: float) -> tuple[int, bool]:
        reply = await client.send({"sleep_s": job_s})
        return reply.status, not reply.may_have_run and reply.retry_after_ms is not None

    port = free_port()
    options = ["-w", str(WORKERS), *(["--http", f"127.0.0.1:{port}"] if by_http else [])]
    with LaunchedCluster(
        "tests.tools.comparison.functions:sleep", *options, prefix=STOPPED_WITH_US
    ) as cluster:
        cluster.wait_for_workers(WORKERS)
        async with AsyncClient(cluster.address, timeout=TIMEOUT_S) as client:
            yield partial(post, port) if by_http else send


@asynccontextmanager
async def open_haproxy(queue_s: float) -> AsyncIterator[Send]:
    with tempfile.TemporaryDirectory(prefix="compare-") as directory, ExitStack() as stack:
        folder, port = Path(directory), free_port()
        text = HAPROXY.format(queue_s=queue_s, port=port)
        for slot in (f"sleep-{number + 1}" for number in range(WORKERS)):
            stack.enter_context(started(gunicorn(folder, slot), folder))
            text += f"    server {slot} unix@{folder}/{slot}.sock maxconn 1\n"
        file = folder / "haproxy.conf"
        file.write_text(text)
        stack.enter_context(started([*programs.command("haproxy"), str(file)], folder))
        yield partial(post, port)


OWN = {"ZeroMQ": partial(open_own, False), "HTTP": partial(open_own, True)}
SYSTEMS: dict[str, Callable[[], AbstractAsyncContextManager[Send]]] = {
    **OWN,
    "HAProxy-3s": partial(open_haproxy, TIMEOUT_S),
    "HAProxy-1s": partial(open_haproxy, 1),
}


async def wait_for_answers(send: Send, job_s: float) -> None:
    """Wait until every worker answers a job."""
    give_up_at = monotonic() + PATIENCE_S
    while any(one.status != 200 for one in await offer(send, [(0, job_s)] * WORKERS)):
        if monotonic() > give_up_at:
            raise RuntimeError("a cluster does not answer; run again on a less busy machine")
        await asyncio.sleep(0.2)


async def measure(system: str, seconds: float, seed: int) -> dict[tuple[str, float], Figures]:
    """Give each load its own cluster. The jobs sleep, so all can run side by side."""
    loads = list(product(JOBS_S, FACTORS))
    async with AsyncExitStack() as stack:
        sends = [await stack.enter_async_context(SYSTEMS[system]()) for _ in loads]
        for send in sends:
            await wait_for_answers(send, JOBS_S["equal"][0])
        plans = [plan(jobs, factor, seconds, seed) for jobs, factor in loads]
        outcomes = await asyncio.gather(*map(offer, sends, plans, strict=True))
    return {load: figures(each, seconds) for load, each in zip(loads, outcomes, strict=True)}


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.comparison.overload", description=__doc__
    )
    parser.add_argument("--seconds", type=float, default=60, help="length of the overload (60)")
    parser.add_argument("--seed", type=int, default=0, help="chooses the arrivals and the jobs (0)")
    parser.add_argument(
        "--systems",
        nargs="+",
        choices=SYSTEMS,
        default=list(SYSTEMS),
        help="this project by ZeroMQ or HTTP, HAProxy with this 'timeout queue' (all)",
    )
    arguments = parser.parse_args()
    if not 1 <= arguments.seconds <= 3600:
        parser.error("--seconds must be from 1 to 3600")
    if set(arguments.systems) - set(OWN) and (steps := programs.missing(("haproxy",))):
        print(f"The comparison needs more programs: {steps}", file=sys.stderr)
        return 2
    # As after Ctrl-C, everything that runs is stopped on the way out.
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    print("| | jobs | load | work | failed afterwards | refused after | 504 | 503, safe to retry |")
    print(f"|---|---|{'---:|' * 6}")
    is_good = True
    for system in arguments.systems:
        found = asyncio.run(measure(system, arguments.seconds, arguments.seed))
        for (jobs, factor), one in found.items():
            cells = [system, jobs, f"{factor:g} x", *one.cells(system in OWN)]
            print(f"| {' | '.join(cells)} |", flush=True)
            is_good &= one.is_good or system not in OWN
    return int(not is_good)


if __name__ == "__main__":
    sys.exit(main())
