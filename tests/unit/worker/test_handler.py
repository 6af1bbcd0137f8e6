"""A handler is loaded and called, and ``current()`` tells it about its request."""

import time

import pytest

import balancer
from balancer.worker.current_request import Current
from balancer.worker.handler import Handler, load
from tests.support.waiting import NEVER_S, PATIENCE_S
from tests.unit.worker.request_info import about


class Shop:
    def setup(self) -> None:
        self.stock = ["apple"]

    def add(self, fruit: str) -> list[str]:
        self.stock.append(fruit)
        return self.stock

    def close(self) -> None:
        self.stock.clear()


def count_to(end: int):
    yield from range(end)


def test_a_class_is_set_up_once_serves_the_routes_of_its_methods_and_is_closed() -> None:
    handler = load(f"{__name__}:Shop")
    assert handler.routes == ["add"]
    handler.for_route("add").handle("pear", about)
    stock = handler.for_route("add").handle("plum", about)
    assert stock == ["apple", "pear", "plum"]
    with pytest.raises(balancer.Decline):
        handler.for_route("sell").handle("pear", about)
    handler.close()
    assert stock == []


def test_a_function_that_yields_gives_a_stream() -> None:
    handler = load(f"{__name__}:count_to")
    assert handler.take_chunk(handler.begin_stream(3)) == 0


# --- current --------------------------------------------------------------------------------------


def test_there_is_no_current_request_outside_of_one() -> None:
    with pytest.raises(RuntimeError, match="only be called while"):
        balancer.current()
    assert Handler(lambda _: balancer.current().id, None).handle(0, about) == "r1"
    with pytest.raises(ZeroDivisionError):
        Handler(lambda _: 1 / 0, None).handle(0, about)
    with pytest.raises(RuntimeError, match="only be called while"):
        balancer.current()


def test_the_remaining_time_runs_down_to_0() -> None:
    now = time.monotonic()
    assert Current("r1", 1, deadline=now - 1).remaining_s() == 0.0
    assert NEVER_S - PATIENCE_S < Current("r1", 1, now + NEVER_S).remaining_s() <= NEVER_S
