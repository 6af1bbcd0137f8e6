"""``unittest.mock`` treats the methods that take a function's name like any other method."""

import asyncio
import inspect
from unittest import mock

import pytest

from balancer import AsyncClient, Client
from tests.support.fakes.fake_balancer import balancing
from tests.support.ports import free_address

pytestmark = pytest.mark.parametrize("name", ["send", "call", "submit"])


@pytest.fixture(params=[Client, AsyncClient])
def client(request):
    client = request.param(free_address())
    yield client
    if closing := client.close():
        asyncio.run(closing)


def result_of(double, name):
    result = getattr(double, name)(1, timeout=2)
    return asyncio.run(result) if isinstance(double, AsyncClient) and name != "submit" else result


@pytest.mark.slow
@pytest.mark.parametrize("of_class", [False, True])
def test_create_autospec(client, name, of_class):
    double = mock.create_autospec(type(client))() if of_class else mock.create_autospec(client)
    method = getattr(double, name)
    method.return_value = 7
    assert result_of(double, name) == 7
    method.assert_called_once_with(1, timeout=2)
    with pytest.raises(TypeError, match="payload"):
        method()


@pytest.mark.parametrize("autospec", [None, True])
@pytest.mark.parametrize("of_class", [False, True])
def test_patch_object(client, name, of_class, autospec):
    target = type(client) if of_class else client
    with mock.patch.object(target, name, autospec=autospec, return_value=7):
        assert result_of(client, name) == 7
    assert client.call.resize.keywords == client.submit.resize.keywords == {"route": "resize"}


def test_reading_attributes_does_not_touch_the_connections(client, name):
    with mock.patch.object(client, "_balancer_connections") as connections:
        assert name in dict(inspect.getmembers(client))
    assert connections.mock_calls == []


def test_the_attribute_of_the_class_can_be_called_like_the_function_that_it_seems_to_be(name):
    method = inspect.getattr_static(Client, name)
    assert inspect.isfunction(method)
    with balancing() as balancer, Client(balancer.address) as client:
        method(client, "payload", route="resize")
        balancer.wait_for(1)
    assert [(one.payload, one.header.route) for one in balancer.asked] == [("payload", "resize")]
