"""The states of a spare slot, and the order of slots."""

from balancer.protocol.pool_settings import PoolSettings, WorkerRange
from balancer.router.core.events import SlotSpare
from balancer.router.core.pools.spare_slots import Spare, by_number
from tests.support.core.story import POOL, START, Story, comes_up, request


def test_a_slot_gets_a_new_worker_only_after_its_last_process_has_ended():
    story = Story("a", settings={POOL: PoolSettings(range=WorkerRange(1))})
    pool = story.core.pools.named(POOL)
    story.at(START, SlotSpare("b", POOL, is_free=False), request(1), request(2))
    assert pool.spares == {"b": Spare.STOPPING}
    assert story.at(START, SlotSpare("b", POOL)) == ["start b"]
    assert pool.spares == {"b": Spare.STARTING}
    story.at(START, *comes_up("b"))
    assert pool.spares == {}


def test_slots_are_sorted_by_their_numbers():
    assert sorted(["a-10", "a-9", "a-1"], key=by_number) == ["a-1", "a-9", "a-10"]
