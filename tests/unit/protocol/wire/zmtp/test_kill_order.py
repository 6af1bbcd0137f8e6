"""A kill order is a valid greeting that carries a token, and no other greeting is taken for one."""

import pytest

from balancer.protocol.wire.zmtp import kill_order
from balancer.protocol.wire.zmtp.curve_handshake import GREETING, check_opening


@pytest.mark.parametrize("may_unwind", [False, True])
def test_an_order_carries_its_token_and_whether_the_handler_may_unwind(may_unwind):
    token = kill_order.new_token()
    order = kill_order.encode_order(token, may_unwind=may_unwind)
    check_opening(order)
    assert len(order) == len(GREETING)
    assert (kill_order.token_in(order), kill_order.allows_unwinding(order)) == (token, may_unwind)
    assert token != kill_order.new_token()


def test_an_ordinary_greeting_or_a_part_of_an_order_has_no_token():
    assert kill_order.token_in(GREETING) is None
    assert kill_order.token_in(kill_order.encode_order(kill_order.new_token())[:-1]) is None


def test_only_the_greeting_of_a_supervisor_offers_to_take_orders():
    assert kill_order.takes_kill_orders(kill_order.supervisor_greeting())
    assert not kill_order.takes_kill_orders(GREETING)
