"""Steps that the tests of several modules of the core share."""

from balancer.protocol.vocabulary import WorkerId
from balancer.router.core.events import ReplyArrived, WorkerBlocked
from balancer.router.core.pools.all_pools import Pools
from balancer.router.core.pools.pool import Worker
from balancer.router.core.pools.worker_states import Signal
from tests.support.core.story import Story, answer, connects, ready, request, worker_id


def pools_of(*slots: str) -> Pools:
    pools = Pools(iter(["echo"]))
    for slot in slots:
        pools.add(slot, "echo")
    return pools


def up(pools: Pools, slot: str) -> Worker:
    worker = pools.find_slot_for(WorkerId(slot, 1))
    assert worker is not None
    pools.fill(worker, WorkerId(slot, 1))
    pools.move(worker, Signal.CONNECTED)
    pools.move(worker, Signal.READY)
    return worker


def overdue_story(*workers: str) -> Story:
    """Request 1 timed out at a, which cannot be killed, and is being tried at b."""
    story = Story(*workers, try_timeout_s=1.0, is_ours=False)
    story.at(1000.0, request(1))
    assert story.at(1001.0) == ["1 -> b (attempt 2)"]
    return story


def answer_in(worker: str, lane: int) -> ReplyArrived:
    return ReplyArrived(worker_id(worker)._replace(lane=lane), answer(worker).reply)


def blocked(worker: str, lane: int = 0) -> WorkerBlocked:
    return WorkerBlocked(worker_id(worker), lane, 2.0)


def successor(worker: str) -> tuple:
    return connects(worker, beside_older=True), ready(worker, lanes=4)
