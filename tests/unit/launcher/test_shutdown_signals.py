"""Which SIGTERMs count towards a shutdown."""

import os
from unittest.mock import Mock

import pytest

from balancer.launcher import shutdown


@pytest.mark.parametrize(
    ("leads_group", "times", "counted"),
    [
        (False, [0, 0.02], 1),
        (False, [0, 0.2], 2),
        (False, [0, 0.02, 1, 1.02], 2),
        (False, [0, 0.06, 0.12], 2),
        (True, [0, 0.02], 2),
    ],
)
def test_a_quick_second_sigterm_counts_only_for_the_leader_of_a_process_group(
    monkeypatch, leads_group, times, counted
):
    monkeypatch.setattr(os, "getpgrp", os.getpid if leads_group else os.getppid)
    stop = shutdown.Shutdown(Mock(), Mock(), Mock(), Mock(), [], Mock(), Mock())
    stop.on_stop_signal = Mock()
    for now in times:
        monkeypatch.setattr(shutdown, "monotonic", lambda now=now: now)
        stop.on_sigterm()
    assert stop.on_stop_signal.call_count == counted
