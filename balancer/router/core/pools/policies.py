"""The policies of a pool: which of its idle workers is asked first."""

from collections.abc import Iterable, Iterator

from balancer.protocol.pool_settings import Policy
from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.router.core.pools.assignment import Assignment
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.spare_slots import by_number
from balancer.router.core.pools.worker_states import State


def by_preference(pool: Pool) -> Iterable[Worker]:
    """Return the idle workers of the pool in the order in which they are asked.

    The pool's policy gives the basic order. Among workers with lanes, the workers with the fewest
    requests come first. A worker whose handler has raised several errors in a row is on probation
    (``error_streak.py``). It comes first when it is due to be tested with another request, and
    otherwise last.
    """
    policy = pool.settings.policy
    idle: Iterable[Worker]
    if policy is Policy.RECENT:
        idle = reversed(pool.idle.values())
    elif policy is Policy.ROUND_ROBIN:
        idle = pool.idle.values()
    else:
        latest_first = reversed(pool.idle.values())
        idle = sorted(latest_first, key=lambda worker: worker.mean_s)
    if pool.concurrency > 1:
        idle = _fewest_requests_first(idle)
        if pool.settings.range is not None:
            idle = _fill_in_order(idle, pool, pool.settings.range.least)
    return sorted(idle, key=_probation_rank) if pool.streaks else idle


def _fewest_requests_first(workers: Iterable[Worker]) -> Iterator[Worker]:
    """Sort workers by their load. An empty worker is yielded before the others are looked at."""
    loaded = []
    for worker in workers:
        if worker.load:
            loaded.append(worker)
        else:
            yield worker
    yield from sorted(loaded, key=_load)


def _load(worker: Worker) -> int:
    return worker.load


def _fill_in_order(idle: Iterable[Worker], pool: Pool, least: int) -> list[Worker]:
    """Order the workers of a pool that starts and stops workers on demand. The workers above the
    lower bound ``least`` come last, by their slot numbers, so that each gets a request only if all
    workers before it are full. If all workers shared the requests evenly, none would ever become
    idle and stop."""
    own = [worker.slot for worker in pool.workers.values() if worker.is_ours]
    further = sorted(own, key=by_number)[least:]
    places = {slot: place for place, slot in enumerate(further)}
    return sorted(idle, key=lambda worker: places.get(worker.slot, -1))


def _probation_rank(worker: Worker) -> int:
    streak = worker.pool.streaks.get(worker)
    if streak is None or not streak.is_on_probation:
        return 0
    return -1 if streak.is_test_due else 1


def assume_slowest(worker: Worker) -> None:
    """Give a new worker the average time of the slowest worker of its pool, so that the policy
    ``fastest`` does not prefer it. The earlier processes in its place may have died one after
    another, and the new process may do the same."""
    others = worker.pool.workers.values()
    worker.mean_s = max([other.mean_s for other in others if other.state is not State.DOWN])


def record_speed(
    worker: Worker, assignment: Assignment, replies: Iterable[WorkerReply], now: float
) -> None:
    """Update the worker's moving average of the time for a request. After an error or any other
    reply without a result, the worker is rated at least twice as slow as the slowest other worker,
    up to ``try_timeout``. Otherwise a worker that always fails at once would look the fastest.

    With each successful reply, the averages of the other idle workers shrink by 1 %. So a worker
    that was slow is asked again now and then, and can show that it has become faster.
    """
    took_s = (now - assignment.limits.started_at) / len(assignment.requests)
    if any(reply.status != 200 or reply.outcome is not Outcome.ANSWER for reply in replies):
        alive = [one for one in worker.pool.workers.values() if one.state is not State.DOWN]
        others_s = [2 * one.mean_s for one in alive if one is not worker]
        slow_s = max([took_s, worker.mean_s, *others_s])
        worker.mean_s = min(slow_s, assignment.limits.configured.try_timeout_s)
        return
    for other in worker.pool.idle.values():
        if other is not worker:
            other.mean_s *= 0.99
    worker.mean_s = worker.mean_s * 0.75 + took_s * 0.25 if worker.mean_s else took_s
