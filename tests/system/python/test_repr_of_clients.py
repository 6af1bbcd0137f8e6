"""What ``repr`` says of a client and of an Executor."""

import time

from balancer import Client, Executor
from tests.support.ports import free_address
from tests.support.waiting import NEVER_S


def test_a_client_shows_its_addresses_and_its_state():
    with Client([first := free_address(), second := free_address()]) as client:
        assert repr(client) == f"<Client {first} {second}, open>"
    assert repr(client) == f"<Client {first} {second}, closed>"


def test_an_executor_shows_its_size_its_state_and_its_calls():
    with Executor(2) as executor:
        assert repr(executor) == "<Executor max_workers=2, open, 0 unfinished calls>"
    assert repr(executor) == "<Executor max_workers=2, shut down, 0 unfinished calls>"
    with Executor(1) as executor:
        executor.submit(time.sleep, NEVER_S)
        shown = repr(executor)
        executor.kill_workers()
    assert shown == "<Executor max_workers=1, open, 1 unfinished call>"
