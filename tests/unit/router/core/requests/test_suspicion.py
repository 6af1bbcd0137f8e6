"""Which evidence makes a request a suspect, and which proves it."""

import pytest

from balancer.router.core.requests.suspicion import Suspicion


@pytest.mark.parametrize(
    ("evidence", "is_suspect", "endangers_neighbours", "is_proven"),
    [
        ({}, False, False, False),
        ({"deaths": 1}, False, False, False),
        ({"deaths": 2}, True, True, False),
        ({"deaths": 2, "strikes": 1}, True, True, True),
        ({"deaths": 1, "has_crashed": True}, True, False, False),
        ({"has_hung": True}, True, False, False),
        ({"may_have_blocked": True}, True, True, False),
        ({"has_hung": True, "may_have_blocked": True}, True, True, True),
    ],
)
def test_what_follows_from_the_evidence(evidence, is_suspect, endangers_neighbours, is_proven):
    suspicion = Suspicion(**evidence)
    assert suspicion.is_suspect is is_suspect
    assert suspicion.endangers_neighbours is endangers_neighbours
    assert suspicion.is_proven is is_proven
