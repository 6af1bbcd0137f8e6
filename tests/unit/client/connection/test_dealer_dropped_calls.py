"""A dropped call is remembered until the balancer has sent its last message for that call."""

import pytest

from balancer.client.connection.dealer import DroppedCalls
from balancer.wire.reply_encoding import encode_welcome
from tests.support.fakes.fake_balancer import answered

ID = b"call"
ANSWER, CONFIRMATION = answered(1), encode_welcome("run", None)


def test_a_call_that_was_not_cancelled_ends_with_its_answer():
    dropped = DroppedCalls({ID: False, b"other": False})
    dropped.on_message([ID, b"", ANSWER])
    assert list(dropped) == [b"other"]


@pytest.mark.parametrize("before", [[], [ANSWER]], ids=["alone", "after the answer"])
def test_a_cancelled_call_ends_only_with_the_confirmation(before):
    dropped = DroppedCalls({ID: True})
    for message in [*before, CONFIRMATION]:
        assert ID in dropped
        dropped.on_message([ID, b"", message])
    assert not dropped
