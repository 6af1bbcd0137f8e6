"""The rows: which faults are injected under which load, and which limits must hold."""

from dataclasses import dataclass, field
from functools import partial

from tests.support.waiting import PATIENCE_S
from tests.tools.load_under_faults.faults import CRASH_AFTER_S, Fault, Injector
from tests.tools.load_under_faults.queueing import (
    outages_of_crash,
    outages_of_two_hangs,
    queueing_limit_s,
)
from tests.tools.load_under_faults.traffic import Traffic, http, own_client

WORKERS = 4
TRY_TIMEOUT_S = 1.0
SLOW_LOAD_S = 2.0
UNNOTICED_MAX_S = 0.1
"""The limit for any request without a fault, or whose worker is killed while it runs."""
STACK_GRACE_S = 0.5
"""How long a worker at its limit may take to write its stack, before it is killed."""
FREEZE_NOTICED_S = 3.0
"""A frozen worker must be killed within this time, however long its attempt's limit is."""


@dataclass(frozen=True, slots=True)
class Row:
    name: str
    description: str
    faults: list[Fault] = field(default_factory=list)
    traffic: Traffic = field(default_factory=Traffic)
    options: tuple[str, ...] = ("--try-timeout", f"{TRY_TIMEOUT_S:g}s")
    """Options of the cluster."""
    p99_max_s: float | None = None
    latency_max_s: float | None = None
    baseline: str | None = None
    """An earlier row with the same load and no faults. The p99 is limited to a multiple of its."""
    allows_failover: bool = True
    """If False, no request may fail over or run twice."""
    needs_failover: bool = False
    """If True, a request must fail over. Otherwise the fault has hit none, and shows nothing."""
    replaces_workers: bool = False
    """If True, more processes than ``workers`` must have served."""
    workers: int = WORKERS
    load_s: float = 0.0
    """How long the import of the handler takes."""


# The faults of these rows must be hard to notice for a client.
_unnoticed = partial(Row, p99_max_s=0.04, latency_max_s=UNNOTICED_MAX_S)
_frozen = partial(
    _unnoticed,
    faults=[Fault(Injector.freeze_busy_worker, 3), Fault(Injector.resume_workers, 9)],
    needs_failover=True,
)
_TWO_HANGS_S = queueing_limit_s(Traffic(), outages_of_two_hangs(TRY_TIMEOUT_S))

_ONE_KIND_OF_FAULT = [
    _unnoticed("calm", "no fault"),
    _unnoticed("kill", "SIGKILL to a busy worker", [Fault(Injector.kill_busy_worker, 3)]),
    _unnoticed(
        "kill-7",
        "SIGKILL to a busy worker every second, 7 times",
        [Fault(Injector.kill_busy_worker, 2 + number) for number in range(7)],
    ),
    _frozen(
        "freeze",
        "SIGSTOP to a busy worker for 6 s",
        # The next attempt begins when the worker has ended. A frozen one writes no stack, and so
        # uses all the time that it has for that.
        latency_max_s=TRY_TIMEOUT_S + STACK_GRACE_S + UNNOTICED_MAX_S,
    ),
    _frozen(
        "freeze-default-limit",
        "freeze, without a try_timeout that would find the worker first",
        options=(),
        latency_max_s=FREEZE_NOTICED_S + UNNOTICED_MAX_S,
    ),
    Row(
        "poison",
        "every second a request that crashes its workers",
        [Fault(Injector.send_crashing_request, 0.5 + number) for number in range(11)],
        p99_max_s=queueing_limit_s(Traffic(), outages_of_crash(CRASH_AFTER_S)),
        latency_max_s=0.15,
    ),
    Row(
        "poison-slow-load",
        f"two workers that load for {SLOW_LOAD_S:g} s, and one request that crashes them",
        [Fault(Injector.send_segfaulting_request, 1)],
        Traffic(rate_per_s=20),  # one worker keeps up with that
        # Without a worker, the next request would wait for nearly a whole load.
        latency_max_s=SLOW_LOAD_S / 8,
        allows_failover=False,
        replaces_workers=True,
        workers=2,
        load_s=SLOW_LOAD_S,
    ),
    Row(
        "hang",
        "two requests that never end",
        [Fault(Injector.send_hanging_request, at_s) for at_s in (3, 3 + TRY_TIMEOUT_S)],
        p99_max_s=_TWO_HANGS_S,
        latency_max_s=_TWO_HANGS_S + UNNOTICED_MAX_S,
    ),
    Row(
        "broken-worker",
        "one worker crashes on every request, and the jobs outlast its restart",
        traffic=Traffic(job_s=3.0, rate_per_s=None, open_max=2 * WORKERS, broken_worker=1),
        options=(),
        replaces_workers=True,
    ),
    Row(
        "kill-balancer",
        "SIGKILL to the balancer",
        [Fault(Injector.kill_balancer, 3)],
        Traffic(own_client),
        latency_max_s=1.2,
    ),
]

_preloaded = partial(_unnoticed, options=("--try-timeout", f"{TRY_TIMEOUT_S:g}s", "--preload"))

_FAULTS_OF_THE_TEMPLATE = [
    _preloaded("kill-template", "SIGKILL to the template", [Fault(Injector.kill_template, 3)]),
    _preloaded(
        "kill-loading-template",
        "SIGKILL to the template while it loads",
        [Fault(Injector.kill_loading_template, 3)],
    ),
    _preloaded(
        "kill-forking-template",
        "SIGKILL to the template while it forks, 5 times",
        [
            Fault(partial(Injector.kill_forking_template, after_s=0.001 * number), 1 + 2 * number)
            for number in range(5)
        ],
    ),
    _preloaded(
        "freeze-template",
        "SIGSTOP to the template, then SIGKILL to a busy worker",
        [Fault(Injector.freeze_template, 3), Fault(Injector.kill_busy_worker, 3.5)],
    ),
]

_KILLS = Fault(Injector.kill_random_worker, 0.5, every_s=0.5)
_FREEZE = Fault(Injector.freeze_busy_worker, 3.25)
_BALANCER = Fault(Injector.kill_balancer, 6.25)
_killing = partial(Row, options=(), replaces_workers=True)

_CONSTANT_KILLS = [
    _killing("kills", "SIGKILL to a random worker every 0.5 s", [_KILLS]),
    _killing("kills-freeze", "kills, and SIGSTOP to a busy worker", [_KILLS, _FREEZE]),
    _killing(
        "kills-balancer",
        "kills, and SIGKILL to the balancer",
        [_KILLS, _BALANCER],
        Traffic(own_client),
    ),
    _killing(
        "kills-freeze-balancer",
        "kills, and both of these",
        [_KILLS, _FREEZE, _BALANCER],
        Traffic(own_client),
    ),
    _killing(
        "kills-http",
        "SIGKILL to a busy worker every 200 requests",
        [Fault(Injector.kill_busy_worker, 0.05, every_s=0.05, after_requests=200)],
        Traffic(http, job_s=0.004, rate_per_s=None, open_max=32),
        options=("--deadline", f"{PATIENCE_S}s"),
    ),
]

_RELOADS = Fault(Injector.reload, 0.75, every_s=1.5)
_RECYCLING = ("--max-requests", "50")
_busy = partial(Row, traffic=Traffic(rate_per_s=160), options=(), allows_failover=False)
_replacing = partial(_busy, baseline="calm-busy", replaces_workers=True)

_PLANNED_REPLACEMENTS = [
    _busy("calm-busy", "no fault"),
    _replacing("recycle", "each worker is recycled after 50 requests", options=_RECYCLING),
    _replacing("reload", "SIGHUP every 1.5 s", [_RELOADS]),
    _replacing("recycle-reload", "both of these", [_RELOADS], options=_RECYCLING),
]

ROWS = {
    row.name: row
    for row in _ONE_KIND_OF_FAULT
    + _FAULTS_OF_THE_TEMPLATE
    + _CONSTANT_KILLS
    + _PLANNED_REPLACEMENTS
}
