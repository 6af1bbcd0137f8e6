"""Waiting HTTP requests never shut out the calls of running ones."""

from itertools import count

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import APP_ROUTE, PoolSettings
from balancer.router.core import events as ev
from balancer.router.core.dispatcher import Dispatcher

SETTINGS = {"app": PoolSettings(), "model": PoolSettings(is_behind_app=True)}
ids = count(1)


def starting_core(limits):
    core = Dispatcher(limits, list(SETTINGS), SETTINGS)
    for pool in SETTINGS:
        core.step(ev.SlotAdded(f"{pool}-1", pool), 0)
    return core


def accepted_of_twenty(core, route):
    arrivals = [ev.RequestArrived(next(ids), b"c", size_bytes=10, route=route) for _ in range(20)]
    return sum(not core.step(arrival, 0) for arrival in arrivals)


@pytest.mark.parametrize("limits", [Limits(queue_limit=3), Limits(queue_limit_bytes=30)])
def test_calls_are_refused_only_at_twice_the_limit(limits):
    assert accepted_of_twenty(starting_core(limits), None) == 6
    core = starting_core(limits)
    assert [accepted_of_twenty(core, route) for route in (APP_ROUTE, None)] == [3, 3]


@pytest.mark.parametrize("limits", [Limits(queue_limit=3), Limits(queue_limit_bytes=30)])
def test_calls_find_room_if_http_requests_are_beyond_the_limit(limits):
    core = starting_core(Limits())
    assert accepted_of_twenty(core, APP_ROUTE) == 20
    core.step(ev.Reconfigured(limits, tuple(SETTINGS), SETTINGS), 0)
    assert accepted_of_twenty(core, None) == 3


def test_the_drain_of_the_application_refuses_only_http():
    core = starting_core(Limits())
    core.step(ev.AppDrainStarted(), 0)
    assert [accepted_of_twenty(core, route) for route in (APP_ROUTE, None)] == [0, 20]
    assert core.is_app_drained
