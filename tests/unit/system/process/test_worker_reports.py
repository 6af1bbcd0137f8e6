"""What a worker says to its launcher, whole, in chunks, and what it should not have said."""

import json
import selectors
import socket

import pytest

from balancer.system.process.worker_reports import REPORT_BYTES_MAX, Report, read_reports

READY = {"event": "ready", "endpoint": "ipc:///somewhere"}
FAILED = {"event": "boot_error", "error": "ValueError: no", "traceback": "…"}
WORN = {"event": "worn", "why": "served 50 requests"}


def lines(*reports: object) -> bytes:
    return b"".join(json.dumps(report).encode() + b"\n" for report in reports)


def reports_after_each(*chunks: bytes) -> list[list[Report]]:
    """Send the chunks over a socket. Return the reports that each of them has completed."""
    found: list[list[Report]] = []
    ours, theirs = socket.socketpair()
    with ours, theirs, selectors.DefaultSelector() as selector:
        read_reports(ours, selector, lambda report: found[-1].append(report))
        for chunk in chunks:
            found.append([])
            while chunk:
                chunk = chunk[theirs.send(chunk[:4096]) :]
                for key, _ in selector.select():
                    key.data()
    return found


def test_reports_are_read_however_they_arrive() -> None:
    sent = lines(READY, WORN, FAILED)
    for chunks in ([sent], [bytes((byte,)) for byte in sent]):
        assert [report for some in reports_after_each(*chunks) for report in some] == [
            Report("ready", "", READY),
            Report("worn", WORN["why"], WORN),
            Report("boot_error", FAILED["error"], FAILED, "…"),
        ]


def test_an_error_after_the_load_is_a_kind_of_its_own() -> None:
    [[report]] = reports_after_each(lines(FAILED | {"event": "fatal_error"}))
    assert (report.kind, report.text) == ("fatal_error", FAILED["error"])


@pytest.mark.parametrize("key", ["ends", "stops", "signal", "warning"])
def test_each_meaning_of_worn_is_a_kind_of_its_own(key: str) -> None:
    [[report]] = reports_after_each(lines(WORN | {"event": key}))
    assert (report.kind, report.text) == (key, WORN["why"])


@pytest.mark.parametrize(
    "line",
    [
        b"junk",
        b"",
        b"7",
        b"[]",
        b"{}",
        b'{"event": "left"}',
        b'{"event": "worn"}',
        b'{"event": 1, "error": 2}',
        b"\xff",
    ],
)
def test_a_malformed_line_is_read_as_invalid(line: bytes) -> None:
    assert reports_after_each(line + b"\n") == [[Report("invalid")]]


def test_a_line_above_the_size_limit_is_read_as_invalid_and_later_reports_are_read() -> None:
    found = reports_after_each(b"x" * REPORT_BYTES_MAX, b"x", lines(READY))
    assert found == [[], [Report("invalid")], [Report("ready", "", READY)]]
