"""A pool's record of its workers: their slots, their incarnations, and who is idle."""

from balancer.protocol.vocabulary import WorkerId
from balancer.router.core.pools.all_pools import Pools
from balancer.router.core.pools.worker_states import Signal, State
from tests.support.core.story import Story, request
from tests.unit.router.core.steps import pools_of, up

# --- the table ---------------------------------------------------------------------------------


def test_a_pool_knows_who_became_idle_last_and_how_many_serve() -> None:
    pools = pools_of("a", "b", "c")
    a, b = up(pools, "a"), up(pools, "b")
    (pool,) = pools
    assert (list(pool.idle), pool.serving, len(pools)) == (["b", "a"], 2, 3)
    pools.move(a, Signal.FORWARDED)
    assert (list(pool.idle), pool.serving) == (["b"], 2)
    pools.move(a, Signal.REPLIED)
    assert list(pool.idle) == ["b", "a"]
    pools.move(b, Signal.FORWARDED)
    pools.move(b, Signal.TIMED_OUT)
    assert (list(pool.idle), pool.serving) == (["a"], 1)
    pools.move(a, Signal.LOST)
    assert (list(pool.idle), pool.serving) == ([], 0)


def test_a_worker_is_found_by_its_incarnation_alone() -> None:
    pools = pools_of("a")
    assert pools.find(WorkerId("a", 0)) is None
    worker = up(pools, "a")
    assert pools.find(WorkerId("a", 1)) is worker
    assert pools.find(WorkerId("a", 2)) is None
    assert pools.find(WorkerId("b", 1)) is None
    pools.move(worker, Signal.LOST)
    assert pools.find(WorkerId("a", 1)) is None


def test_only_a_newer_incarnation_finds_its_slot_open() -> None:
    pools = pools_of("a")
    worker = up(pools, "a")
    assert pools.find_slot_for(WorkerId("a", 1)) is None
    assert pools.find_slot_for(WorkerId("a", 2)) is worker
    assert pools.find_slot_for(WorkerId("b", 2)) is None
    pools.add_successor(WorkerId("a", 3), worker)
    assert pools.find_slot_for(WorkerId("a", 3)) is None
    assert pools.find_slot_for(WorkerId("a", 4)) is worker


def test_a_removed_slot_is_out_of_every_count() -> None:
    pools = pools_of("a", "b")
    worker = up(pools, "a")
    assert pools.remove("a") == [worker]
    assert pools.remove("a") == []
    pools.move(worker, Signal.LOST)
    (pool,) = pools
    assert (list(pool.idle), list(pool.workers), pool.serving) == ([], ["b"], 0)
    assert [worker.slot for worker in pools.workers()] == ["b"]


def test_adding_a_slot_twice_keeps_the_worker_in_it() -> None:
    pools = pools_of("a")
    worker = up(pools, "a")
    pools.add("a", "echo")
    assert pools.find(WorkerId("a", 1)) is worker


def test_pools_keep_their_configured_order() -> None:
    assert [pool.name for pool in Pools(iter(["y", "x"]))] == ["y", "x"]


def test_the_repr_of_the_pools_shows_each_worker_and_its_request() -> None:
    story = Story("a", "b", "-c")
    story.at(1000.0, request(1))
    assert repr(story.core.pools) == "a#1 busy on 1, b#1 idle, c#0 down"


# --- hanging workers are killed ----------------------------------------------------------------


def test_a_successor_that_takes_over_is_among_the_unavailable_at_once() -> None:
    pools = Pools("a")
    pools.add("a-1", "a")
    older = pools.current("a-1")
    assert older is not None
    pools.fill(older, WorkerId("a-1", 1))
    pools.move(older, Signal.CONNECTED)
    successor = pools.add_successor(WorkerId("a-1", 2), older)
    pools.move(successor, Signal.CONNECTED)
    pools.move(older, Signal.LOST)
    assert older.pool.unavailable[State.DOWN] == {"a-1": older}
    pools.take_over_slot(successor)
    assert older.pool.unavailable[State.DOWN] == {}
    assert older.pool.unavailable[State.CONNECTING] == {"a-1": successor}
