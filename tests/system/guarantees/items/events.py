"""What happens while a batch runs. Each function begins the batch, and returns after its event.

A time limit is short only where the event is about that limit. A sleep is the least that a fault
lasts, so a slow machine only makes the fault longer.
"""

import time

from tests.support.cluster import command_here
from tests.support.processes import is_alive

TIMEOUT_S = 5
SHORT_TIMEOUTS = (
    *("--deadline", f"{TIMEOUT_S}s", "--deadline-max", f"{TIMEOUT_S}s"),
    *("--try-timeout", f"{0.9 * TIMEOUT_S}s"),
)
OUTAGE_S = 3
"""A plain call is refused after a second of an outage."""


def nothing(batch):
    batch.begin(rounds=2)


def death(batch):
    """One of four workers is left. The last retry waits for it for more than a timeout."""
    batch.begin(*SHORT_TIMEOUTS, workers=4, rounds=2, work_s=0.35 * TIMEOUT_S)
    batch.may_load.close()
    batch.kill(batch.first_workers[1:])
    batch.may_work.open()
    time.sleep(1.1 * TIMEOUT_S)


def crashing_neighbour(batch):
    batch.begin("--retry-budget", "100%", harm="crash")
    _let_harm(batch)


def hanging_neighbour(batch):
    """One item hangs until its worker is killed. With lanes, it blocks the event loop."""
    batch.begin(*SHORT_TIMEOUTS, "--retry-budget", "100%", rounds=20, harm="hang")
    _let_harm(batch)


def _let_harm(batch):
    batch.may_harm.open()
    batch.wait_until(batch.lost_workers, "the harm")
    batch.may_work.open()
    worker = batch.pids("harmed")[0]
    batch.wait_until(lambda: not is_alive(worker), "the end of the harmed worker")


def long_load(batch):
    """All workers die, and their replacements load for longer than a timeout."""
    batch.begin(*SHORT_TIMEOUTS)
    batch.may_load.close()
    batch.kill(batch.first_workers)
    time.sleep(1.2 * TIMEOUT_S)
    batch.may_load.open()


def short_outage(batch):
    """For less than a timeout, the workers' machine is away, or no local worker can start."""
    batch.begin()
    batch.broken.touch()
    batch.deployment.kill_machine()
    batch.kill(batch.first_workers)
    if not batch.row.kind.is_remote:
        batch.wait_until(lambda: len(batch.pids("failed_start")) >= 4, "repeated failed starts")
    time.sleep(OUTAGE_S)
    batch.broken.unlink()
    batch.deployment.start_machine()


def recycling(batch):
    batch.begin("--max-requests", str(6 * batch.row.kind.lanes))
    batch.may_work.open()
    batch.wait_until(lambda: not all(map(is_alive, batch.first_workers)), "a recycled worker")


def restart(batch):
    batch.begin(rounds=50)
    done = command_here("restart", "--name", batch.deployment.cluster.name)
    assert done.returncode == 0, done.stderr
    batch.may_work.open()
    batch.wait_until(lambda: not any(map(is_alive, batch.first_workers)), "new workers")


def stop_and_start(batch):
    """The queue outlasts ``drain_timeout``, and an item takes much less than a fifth of that.

    An item ends at about the time when the queue is refused, after 8 s. So the balancer may exit
    while the client sends the refused items again. ``test_end_of_a_stop.py`` forces such a race.
    """
    batch.begin("--drain-timeout", "10s", workers=1, rounds=30, work_s=0.67)
    cluster, enough = batch.deployment.cluster, 15 * batch.row.kind.lanes
    batch.wait_until(lambda: cluster.look()["queue"]["length"] >= enough, "a queue of 10 s")
    cluster.launcher.terminate()
    batch.may_work.open()
    batch.wait_until(lambda: cluster.launcher.poll() is not None, "the end of the cluster")
    batch.deployment.start_cluster()


EVENTS = (
    death,
    crashing_neighbour,
    hanging_neighbour,
    long_load,
    short_outage,
    recycling,
    restart,
    stop_and_start,
)
EVENTS_WITH_SHORT_LIMITS = (death, hanging_neighbour, long_load, stop_and_start)
