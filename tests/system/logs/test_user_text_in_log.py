"""No text of a client passes for a line of the log."""

import logging
import re

import pytest

import balancer
from balancer.embedded.launcher_process import _pass_on
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster

FORGED = "worker a-1 is lost"
TEXTS = [
    f"x{end}{FORGED}" for end in ("\n", "\r", "\r\n", "\n\n", "\x85", "\u2028", "\x1b[2K\x1b[G")
]
HANDLER = "tests.system.logs.test_user_text_in_log:refuse"


def refuse(text: str) -> None:
    raise ValueError(text)


def test_the_access_log_has_one_line_for_a_request() -> None:
    with LaunchedCluster(HANDLER, "-w", "1", "--access-log", *LONG_TIMEOUTS) as cluster:
        with balancer.Client(cluster.address, timeout=60) as client:
            for text in TEXTS:
                assert client.send(text, id=text, key=text, route="refuse").status == 500
            for text in TEXTS:
                assert client.send(0, route=text).status == 404
            client.send("the last")
        cluster.wait_for_log("ms: ValueError: the last")
        cluster.wait_for_log("| ValueError: the last")
        lines = [line for line in cluster.log().splitlines() if FORGED in line]
    own = [line for line in lines if line.split()[1] == "balancer"]
    answered = [line for line in own if re.match(r"\S+ balancer +request \S+ answered 500", line)]
    assert len(answered) == len(TEXTS)
    assert all("404" in line for line in own if line not in answered)
    printed = [line for line in lines if line not in own]
    assert all(re.match(r"\S+ refuse-1 +\| (ValueError: x|    )", line) for line in printed)
    assert all(line.isprintable() for line in lines)


@pytest.mark.parametrize("workers", [0, 1])
def test_the_log_of_a_program_gets_no_line_of_a_client(
    workers: int, caplog: pytest.LogCaptureFixture, capfd: pytest.CaptureFixture[str]
) -> None:
    caplog.set_level(logging.INFO, "balancer")
    with balancer.Cluster(HANDLER, workers=workers, access_log=True) as cluster:
        for text in TEXTS:
            with pytest.raises(balancer.HandlerError):
                cluster.call(text)
    lines = [line for line in (caplog.text + capfd.readouterr().err).splitlines() if FORGED in line]
    assert len(lines) >= len(TEXTS)
    assert all(line.isprintable() and not line.startswith(FORGED) for line in lines)


def test_a_record_of_several_lines_is_marked_for_logging(caplog: pytest.LogCaptureFixture) -> None:
    _pass_on({"source": "a-1", "level": "error", "text": f"cannot start:\n{FORGED}\r"})
    assert caplog.messages == [f"a-1: cannot start:\n| {FORGED}\\u000d"]
