"""A call counts as sent again only if a cut has hit its run, and it was answered."""

import pytest

from tests.faults.chaos.cuts import (
    BALANCER_KILLED,
    BOTH_ENDS,
    NEW_RUN,
    SAME_RUN,
    Cut,
    count_resent,
)
from tests.faults.chaos.history_builder import START, HistoryBuilder


@pytest.mark.parametrize(
    ("kind", "at", "via_proxy", "reply", "counted"),
    [
        (BOTH_ENDS, 0.15, True, {}, SAME_RUN),
        (BOTH_ENDS, 0.15, True, {"body": "another"}, NEW_RUN),
        (BALANCER_KILLED, 0.15, False, {"body": "another"}, NEW_RUN),
        (BOTH_ENDS, 0.15, False, {}, None),
        (BOTH_ENDS, 0.05, True, {}, None),
        (BOTH_ENDS, 0.25, True, {}, None),
        (BOTH_ENDS, 0.15, True, {"status": 503}, None),
    ],
)
def test_which_calls_are_counted(kind, at, via_proxy, reply, counted) -> None:
    history = HistoryBuilder()
    history.asked(via_proxy=via_proxy)
    history.ran(begin=0.1, end=0.2)
    history.replied(**reply)
    expected = {f"{kind} and {counted}": 1} if counted else {}
    assert count_resent(history.history, [Cut(kind, START + at)]) == expected
