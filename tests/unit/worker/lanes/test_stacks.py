"""The stack of one request is logged, and its worker goes on."""

import sys

from balancer.worker.lanes.stacks import lines_of, log_stack


def waits_here():
    return lines_of([sys._getframe(), sys._getframe(1)])


def test_the_log_has_the_most_recent_call_first_with_its_source_line(capsys):
    log_stack("request 'r1' is cancelled here", waits_here(), "r1")
    title, call, source, caller, *_ = capsys.readouterr().err.splitlines()
    assert title.endswith("request 'r1' is cancelled here (most recent call first):")
    assert call.endswith(" in waits_here")
    assert source.endswith("return lines_of([sys._getframe(), sys._getframe(1)])")
    assert " in test_the_log_has_" in caller
