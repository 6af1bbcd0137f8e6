"""The slots of workers at endpoints, while such a worker is stopped or restarted."""

from unittest.mock import Mock, call

import pytest

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.protocol.vocabulary import WorkerId
from balancer.router.core.actions import StopWorker
from balancer.router.core.events import EndpointsLoading, SlotAdded, SlotRetired
from balancer.router.endpoint_slots import EndpointSlots

OLD = "tcp://127.0.0.1:6001"
NEW = "tcp://127.0.0.1:6002"


def config_with(address: str) -> Config:
    placed = {"endpoints": (address,), "endpoint_names": ("a-1",)}
    pool = PoolConfig(name="a", handler="jobs:work", workers=1, workers_min=0, **placed)
    return Config(pools=(pool,), on="dask://127.0.0.1:8786")


def test_a_configuration_from_before_the_stop_does_not_connect_it_again():
    listeners = {}
    transport = Mock(add_action_listener=listeners.__setitem__)
    transport.links.open = {}
    slots = EndpointSlots(transport)
    slots.configure(config_with(OLD))
    listeners[StopWorker](StopWorker(WorkerId("a-1", 1)))
    for address in (OLD, "", NEW):
        slots.configure(config_with(address))
    assert transport.links.endpoints.mock_calls == [
        call.add("a-1", OLD, True),
        call.remove("a-1"),
        call.add("a-1", NEW, True),
    ]
    not_loading = call(EndpointsLoading({"a-1": False}))
    assert [one for one in transport.emit.mock_calls if one != not_loading] == [
        call(SlotAdded("a-1", "a", is_ours=True))
    ]


def test_requests_wait_for_a_remote_restart_only_until_the_startup_timeout():
    worker, transport = WorkerId("a-1", 1), Mock()
    transport.links.open = {worker: Mock()}
    slots = EndpointSlots(transport)
    pool = PoolConfig(name="a", handler=None, workers=0, endpoints=(OLD,))
    slots.configure(Config(pools=(pool,), key="cluster.key", startup_timeout_s=7))
    slots.on_ready(worker)
    slots.await_restart(worker)
    slots.on_gone(worker)
    assert transport.emit.mock_calls[-1] == call(SlotAdded("a-0", "a"))  # the placeholder
    delay_s, on_timeout = transport.after.call_args.args
    on_timeout()
    assert (delay_s, transport.emit.mock_calls[-1]) == (7, call(SlotRetired("a-0")))


@pytest.mark.parametrize(
    ("of_pool", "of_worker", "is_fit"),
    [
        (["jobs:work"], "jobs:work", True),
        (["jobs:work"], "shop.jobs:work", True),
        (["shop.jobs:work"], "jobs:work", True),
        (["jobs:work"], "work", True),
        (["jobs:work"], "", True),
        (["web:make('a')"], "web:make(…)", True),
        ([None], "jobs:delete", True),
        (["v1:work", "v2:work"], "v1:work", True),
        (["v1:work", "v2:work"], "v2:work", True),
        (["v1:work"], "v2:work", False),
        (["jobs:work"], "jobs:delete", False),
        (["jobs:work"], "old_jobs:work", False),
    ],
)
def test_a_worker_is_fit_if_its_pool_has_had_its_handler(of_pool, of_worker, is_fit):
    slots = EndpointSlots(Mock())
    for handler in of_pool:
        pool = PoolConfig(name="a", handler=handler, endpoints=(OLD,))
        slots.configure(Config(pools=(pool,)))
    [slot] = pool.endpoint_slots
    assert bool(slots.why_unfit(slot, of_worker)) != is_fit
