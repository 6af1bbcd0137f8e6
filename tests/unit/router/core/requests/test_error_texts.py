"""Each refusal has a text with its status."""

import pytest

from balancer.protocol.vocabulary import STATUS, Reason
from balancer.router.core.requests.error_texts import ERRORS


@pytest.mark.parametrize("reason", Reason)
def test_the_text_of_a_reason_begins_with_its_status(reason):
    assert ERRORS[reason].startswith(f"Error {STATUS[reason]}: ")
