"""The log has one line a minute for each cause that disconnects clients."""

import pytest

from balancer.net.log_throttle import CAUSES_MAX, LOG_INTERVAL_S
from balancer.server.clients import refusal_log
from balancer.server.clients.refusal_log import RefusalLog
from balancer.wire.encoding import WireError


def test_each_cause_is_logged_once_a_minute(monkeypatch: pytest.MonkeyPatch) -> None:
    now = [100.0]
    monkeypatch.setattr(refusal_log, "monotonic", lambda: now[0])
    lines: list[str] = []
    log = RefusalLog(lines.append)
    for cause in ("it is a SUB", "it is a PUSH", "it is a SUB"):
        log.log(WireError(cause), 100)
    assert lines == ["a client was refused: it is a SUB", "a client was refused: it is a PUSH"]
    now[0] += LOG_INTERVAL_S
    log.log(WireError("it is a SUB"), 100)
    assert lines[2:] == ["a client was refused: it is a SUB"]


def test_clients_that_invent_causes_do_not_fill_the_log() -> None:
    lines: list[str] = []
    log = RefusalLog(lines.append)
    for number in range(10 * CAUSES_MAX):
        log.log(WireError(f"cause {number}"), 100)
    assert len(lines) == CAUSES_MAX
