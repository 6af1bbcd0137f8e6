"""The addresses that a client accepts."""

from typing import Any

import pytest

from balancer.client import Client
from tests.support.ports import free_address


@pytest.mark.parametrize("address", ["nonsense", "tcp://127.0.0.1:port", [], ["tcp://[", "x"]])
def test_an_invalid_address_is_refused(address: str | list[str]) -> None:
    with pytest.raises(ValueError, match=r"connect to.*give an address such as 'tcp://127"):
        Client(address)
    with pytest.raises(ValueError, match=r"connect to.*give an address such as 'tcp://127"):
        Client([free_address(), *address] if address else address)


@pytest.mark.parametrize("address", [5555, None, [5555], {"tcp://127.0.0.1:5555"}])
def test_an_address_is_a_text_or_several_in_order(address: Any) -> None:
    with pytest.raises(TypeError, match=r"cannot connect to .*: give an address such as"):
        Client(address)
