"""The addresses of a pool change by command, reload and DNS, and each keeps its slot."""

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.launcher.endpoint_lists import EndpointLists

FIRST, SECOND, THIRD = (f"tcp://127.0.0.1:{port}" for port in (1, 2, 3))
POOL = PoolConfig(name="a", handler=None, workers=0, endpoints=(FIRST, SECOND))


def configured(*pools):
    lists = EndpointLists()
    lists.configure(Config(pools=pools))
    return lists


def test_an_address_keeps_its_slot_and_a_new_one_does_not_take_that_of_a_removed_one():
    lists = configured(POOL)
    lists.set_entries("a", [THIRD, SECOND])
    assert lists.apply(POOL).endpoint_slots == {"a-2": SECOND, "a-3": THIRD}


def test_a_reload_with_the_same_list_keeps_the_addresses_of_a_command():
    lists = configured(POOL)
    lists.set_entries("a", [THIRD])
    lists.configure(Config(pools=(POOL,)))
    assert lists.apply(POOL).endpoints == (THIRD,)


def test_a_name_stands_for_its_addresses_except_those_of_another_pool():
    named = PoolConfig(name="b", handler=None, workers=0, endpoints=("dns://box:1",))
    lists = configured(POOL, named)
    assert (lists.dns_names, lists.apply(named).endpoints) == ({"dns://box": [1]}, ())
    lists.set_found("dns://box", ["tcp://127.0.0.1", "tcp://127.0.0.2"])
    assert lists.apply(named).endpoints == ("tcp://127.0.0.2:1",)
