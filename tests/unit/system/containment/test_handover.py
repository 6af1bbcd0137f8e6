"""A new worker gets its mark and the prefix of its temporary directories in a variable."""

import os

from balancer.system.containment.handover import Handover, read_handover, take_handover
from balancer.system.process.worker_protocol import HANDOVER_VARIABLE

HANDOVER = Handover(12345, "/odd: name/failover-0123456789ab-")


def test_a_worker_takes_the_handover_out_of_its_environment(monkeypatch):
    monkeypatch.setenv(HANDOVER_VARIABLE, HANDOVER.variables[HANDOVER_VARIABLE])
    assert take_handover() == HANDOVER
    assert HANDOVER_VARIABLE not in os.environ
    assert take_handover() is None


def test_a_handover_that_is_cut_off_is_ignored():
    text = HANDOVER.text
    assert {read_handover(text[:length]) for length in range(len(text))} == {None}
