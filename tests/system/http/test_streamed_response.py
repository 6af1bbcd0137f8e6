"""Results in chunks: what an HTTP client gets, and what ends with it."""

import base64
import json
import os
import signal
from collections.abc import Iterator
from http.client import IncompleteRead
from pathlib import Path

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import wait_until
from tests.support.web.gateway import Gateway, gateway

EVENTS, LINES = "text/event-stream", "application/x-ndjson"


@pytest.fixture(scope="module")
def api() -> Iterator[Gateway]:
    with gateway(
        "tests.support.handlers.http_handlers:Streams",
        "-w",
        "2",
        "--no-hide-errors",
        *LONG_TIMEOUTS,
    ) as running:
        yield running


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "file"


def lines_of(file: Path) -> list[str]:
    return file.read_text().splitlines() if file.exists() else []


# --- formats ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("accept", "expected"),
    [
        (EVENTS, b'data: {"row": 0}\n\ndata: {"row": 1}\n\n'),
        (f"application/json, {EVENTS};q=0.9", b'data: {"row": 0}\n\ndata: {"row": 1}\n\n'),
        (LINES, b'{"row": 0}\n{"row": 1}\n'),
        ("*/*", b'[{"row": 0}, {"row": 1}]\n'),
    ],
)
def test_the_client_chooses_the_format(api: Gateway, accept: str, expected: bytes) -> None:
    answer = api.post("/rows", 2, Accept=accept)
    assert (answer.status, answer.body) == (200, expected)
    named = next((one for one in (EVENTS, LINES) if one in accept), "application/json")
    assert answer.headers["content-type"].partition(";")[0] == named
    assert answer.headers["x-worker"].startswith("Streams-")
    assert answer.headers["x-content-type-options"] == "nosniff"


def test_each_chunk_comes_before_the_next_is_made(api: Gateway, file: Path) -> None:
    with api.stream("/two", str(file)) as response:
        assert response.readline() == b"1\n"
        file.touch()
        assert response.read() == b"2\n"


def test_a_long_list_is_whole(api: Gateway) -> None:
    assert api.post("/rows", 100_000).json[-1] == {"row": 99_999}


def test_a_stream_without_chunks_is_an_empty_200(api: Gateway) -> None:
    answer = api.post("/rows", 0, Accept=LINES)
    assert (answer.status, answer.body) == (200, b"")


def test_a_result_that_is_no_stream_is_one_chunk(api: Gateway) -> None:
    assert api.post("/whole", [1], Accept=EVENTS).body == b"data: [1]\n\n"


def test_bytes_are_base64_and_a_chunk_is_one_line(api: Gateway) -> None:
    chunks = api.post("/values", "bytes", Accept=LINES).body.decode().split("\n")
    assert [json.loads(chunk) for chunk in chunks[:-1]] == [
        base64.b64encode(b"GIF89a").decode(),
        "\n\u2028",
    ]


# --- errors -------------------------------------------------------------------------------------


def test_an_error_before_the_first_chunk_has_a_status(api: Gateway) -> None:
    failed, not_json = api.post("/fail", 0, Accept=LINES), api.post("/values", "nan", Accept=LINES)
    assert (failed.status, failed.json["error"]) == (500, "ValueError: no more")
    assert (not_json.status, not_json.json["reason"]) == (500, "not_json")
    assert api.post("/nowhere", 0, Accept=LINES).status == 404


def test_a_later_error_is_the_last_chunk_and_leaves_lines_incomplete(api: Gateway) -> None:
    with pytest.raises(IncompleteRead) as cut:
        api.post("/fail", 2, Accept=LINES)
    *chunks, error = cut.value.partial.splitlines()
    assert chunks == [b"0", b"1"]
    assert json.loads(error) == {
        "error": "ValueError: no more",
        "reason": "handler_error",
        "may_have_run": True,
        "pieces": 2,
    }
    events = api.post("/values", "late nan", Accept=EVENTS).body.decode().split("\n\n")
    assert events[0] == "data: 1"
    name, _, data = events[1].partition("\ndata: ")
    assert name == "event: error"
    assert (json.loads(data)["reason"], json.loads(data)["pieces"]) == ("not_json", 1)


def test_over_http_1_0_the_line_of_an_error_is_followed_by_a_reset(api: Gateway) -> None:
    """Such a body has no chunks, so a normal close would complete it."""
    lines: list[bytes] = []
    with api.connect() as connection, connection.makefile("rb") as response:
        head = f"POST /fail HTTP/1.0\r\nHost: {api.host}\r\nAccept: {LINES}\r\n"
        connection.sendall(f"{head}Content-Length: 1\r\n\r\n2".encode())
        with pytest.raises(ConnectionResetError):
            lines.extend(response)
    assert json.loads(lines[-1])["pieces"] == 2


def test_a_killed_worker_ends_its_stream_without_a_second_run(api: Gateway, file: Path) -> None:
    with api.stream("/pids", str(file)) as response:
        pid = int(response.readline())
        os.kill(pid, signal.SIGKILL)
        with pytest.raises(IncompleteRead) as cut:
            response.read()
    *chunks, last = cut.value.partial.splitlines()
    error = json.loads(last)
    assert error["pieces"] == 1 + len(chunks)
    assert "The stream ended after " in error["error"]
    assert error["may_have_run"] is True
    assert lines_of(file) == ["run"]
    api.cluster.wait_for_workers(2)


def test_another_worker_begins_if_the_first_dies_before_a_chunk(api: Gateway) -> None:
    answer = api.post("/crash_first", None, Accept=LINES)
    assert (answer.status, answer.body, answer.headers["x-attempts"]) == (200, b"2\n", "2")
    api.cluster.wait_for_workers(2)


# --- clients that read slowly or leave ----------------------------------------------------------


def test_a_client_that_stops_reading_stops_the_work(api: Gateway, file: Path) -> None:
    """Its chunks stay few while others get a hundred answers. When it leaves, the stream ends."""
    with api.stream("/large", str(file)) as response:
        response.readline()
        wait_until(lambda: len(lines_of(file)) > 1, what="a second chunk")
        for number in range(100):
            assert api.post("/whole", number).json == number
        assert len(lines_of(file)) < 8
    wait_until(lambda: lines_of(file)[-1] == "closed", what="the end of the generator")
    api.cluster.wait_for_workers(2)


def test_the_request_of_a_client_that_leaves_before_the_first_chunk_leaves_the_queue(
    api: Gateway, file: Path
) -> None:
    """Its request leaves the queue."""
    with api.stream("/large", str(file)), api.stream("/large", str(file)):
        with api.connect() as connection:
            head = f"POST /rows HTTP/1.1\r\nHost: {api.host}\r\nAccept: {LINES}\r\n"
            connection.sendall(f"{head}Content-Length: 1\r\n\r\n1".encode())
            wait_until(lambda: api.cluster.look()["queue"]["length"] == 1)
        wait_until(lambda: api.cluster.look()["queue"]["length"] == 0)
    api.cluster.wait_for_workers(2)
