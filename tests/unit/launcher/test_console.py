"""The log: one writer, never waited for, harmless for terminals, the same lines for machines."""

import fcntl
import json
import os
import pty
import re
import sys
from collections.abc import Callable, Iterator
from datetime import datetime

import pytest

from balancer.launcher.console import (
    LINE_CHARACTERS_MAX,
    LINES_MAX,
    Console,
    as_json,
    shortened,
)
from tests.support.waiting import PATIENCE_S, wait_until

PIPE_BYTES = 1 << 16
Start = Callable[..., Console]


class Terminal:
    """Stands where stderr was; a test reads it when it likes."""

    def __init__(self) -> None:
        self.read_end, self.write_end = os.pipe()
        if sys.platform == "linux":  # on macOS, a pipe grows to this size
            fcntl.fcntl(self.read_end, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        os.set_blocking(self.read_end, False)
        self._text = b""

    def read(self) -> str:
        try:
            while data := os.read(self.read_end, 1 << 20):
                self._text += data
        except BlockingIOError:
            pass
        return self._text.decode()

    def wait_until(self, condition: Callable[[str], object]) -> str:
        wait_until(lambda: condition(self.read()), what="a text in the log")
        return self.read()


@pytest.fixture
def terminal() -> Iterator[Terminal]:
    terminal = Terminal()
    yield terminal
    os.close(terminal.write_end)
    os.close(terminal.read_end)


@pytest.fixture
def start(terminal: Terminal) -> Iterator[Start]:
    """Starts consoles that write to the terminal."""
    consoles = []

    def start(log_format: str = "text") -> Console:
        consoles.append(console := Console(log_format, terminal.write_end))
        return console

    yield start
    for console in consoles:
        terminal.read()
        console.close(timeout_s=PATIENCE_S)


@pytest.fixture
def console(start: Start) -> Console:
    console = start()
    console.release()
    return console


def test_a_line_has_its_time_and_its_source(terminal: Terminal, console: Console) -> None:
    console.write("resize-1", "ready after 12 ms")
    text = terminal.wait_until(lambda text: text.endswith("\n"))
    assert re.fullmatch(r"\d\d:\d\d:\d\d\.\d{3} resize-1    ready after 12 ms\n", text)


def test_lines_come_in_order_and_further_lines_of_a_text_are_marked(
    terminal: Terminal, console: Console
) -> None:
    console.write("a", "one\ntwo")
    console.write("b", "")
    console.write("c", "three")
    text = terminal.wait_until(lambda text: "three" in text)
    assert [line.split()[1:] for line in text.splitlines()] == [
        ["a", "one"],
        ["a", "|", "two"],
        ["b"],
        ["c", "three"],
    ]


def test_only_a_line_feed_begins_a_line(terminal: Terminal, console: Console) -> None:
    console.write("a", "| one\rtwo\x0cthree\u2028four")
    text = terminal.wait_until(lambda text: "four" in text)
    assert text.endswith("a           | one\\u000dtwo\\u000cthree\\u2028four\n")


def test_nothing_is_written_before_it_is_released(terminal: Terminal, start: Start) -> None:
    console = start()
    console.write("a", "held")
    console.close(timeout_s=PATIENCE_S)
    assert terminal.read() == ""
    console = start()
    console.write("a", "held")
    console.release()
    console.close(timeout_s=PATIENCE_S)
    assert "held" in terminal.read()


def test_closing_writes_what_is_left(terminal: Terminal, console: Console) -> None:
    for number in range(500):
        console.write("a", str(number))
    console.close(timeout_s=PATIENCE_S)
    assert len(terminal.read().splitlines()) == 500


@pytest.mark.slow
def test_an_unread_log_drops_and_counts_lines_instead_of_blocking(
    terminal: Terminal, console: Console
) -> None:
    line, number = "x" * 100, 3 * LINES_MAX  # more than the pipe, the writer and the buffer hold
    for _ in range(number):
        console.write("a", line)

    def dropped(text: str) -> int:
        return sum(
            map(int, re.findall(r"cluster     (\d+) lines dropped: the log's buffer was", text))
        )

    assert dropped(terminal.wait_until(lambda text: text.count(line) + dropped(text) == number))
    console.write("a", "afterwards")
    terminal.wait_until(lambda text: text.endswith("afterwards\n"))


def test_a_flood_of_output_drops_only_lines_of_its_own_worker(
    terminal: Terminal, start: Start
) -> None:
    console = start()  # not released, so no line leaves the buffer
    for _ in range(LINES_MAX + 207):
        console.write("a-1", "| flood", output=True)
    console.write("a-2", "| Fatal Python error", output=True)
    console.write("a-1", "killed by SIGKILL", "warning")
    console.release()
    text = terminal.wait_until(lambda text: text.endswith("faster\n"))
    assert [line[13:] for line in text.splitlines()[LINES_MAX + 199 :]] == [
        "a-1         | flood",
        "a-2         | Fatal Python error",
        "a-1         killed by SIGKILL",
        "cluster     7 lines dropped: the log's buffer was full; "
        "print less, or read the log faster",
    ]
    console.write("a-1", "| room again", output=True)
    assert terminal.wait_until(lambda text: "room again" in text).count("dropped") == 1


@pytest.mark.slow
def test_a_full_log_keeps_the_last_lines_of_a_worker(terminal: Terminal, start: Start) -> None:
    console = start()
    for worker in ("a-1", "a-2"):
        for number in range(LINES_MAX):
            console.write(worker, f"| {number}", output=True)
    console.release()
    text = terminal.wait_until(lambda text: "lines dropped" in text)
    assert text.count("a-1") == LINES_MAX
    assert [*map(int, re.findall(r"a-2 +\| (\d+)", text))] == [*range(LINES_MAX)][-200:]


@pytest.mark.slow
def test_long_lines_fill_the_log_sooner(tmp_path) -> None:
    with (tmp_path / "log").open("w") as file:
        console = Console("json", file.fileno())
        for _ in range(2000):
            console.write("a-1", "x" * 10_000, output=True)
        console.release()
        console.close(timeout_s=PATIENCE_S)
    *kept, notice = (tmp_path / "log").read_text().splitlines()
    assert 550 < len(kept) <= 600
    assert f"{2000 - len(kept)} lines dropped" in notice


def test_closing_does_not_wait_for_a_reader_for_ever_and_counts_what_it_drops(
    terminal: Terminal, console: Console, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("balancer.launcher.console.LAST_LINES_S", 0.02)
    for _ in range(3000):
        console.write("a", "x" * 100)
    console.close(timeout_s=0.02)
    *kept, warning = terminal.wait_until(lambda text: text.endswith("faster\n")).splitlines()
    assert f"{3000 - len(kept)} lines dropped: the log was read too slowly" in warning


def test_writing_to_a_closed_pipe_raises_no_error(terminal: Terminal, console: Console) -> None:
    os.close(terminal.read_end)
    for _ in range(100):
        console.write("a", "x")
    console.close(timeout_s=PATIENCE_S)
    terminal.read_end = os.open(os.devnull, os.O_RDONLY)


def test_json_is_one_object_on_a_line(terminal: Terminal, start: Start) -> None:
    console = start("json")
    console.release()
    console.write("balancer", "two\nlines \x1b[31m\u2028", "warning", request="r1", ms=1.5)
    console.close(timeout_s=PATIENCE_S)
    (line,) = terminal.read().split("\n")[:-1]
    record = json.loads(line)
    assert datetime.fromisoformat(record.pop("time")).tzinfo is not None
    assert record == {
        "level": "warning",
        "source": "balancer",
        "text": "two\nlines \x1b[31m\u2028",
        "request": "r1",
        "ms": 1.5,
    }


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("as it is", "as it is"),
        ("Grüße \N{GRINNING FACE}\tand a tab", "Grüße \N{GRINNING FACE}\tand a tab"),
        ("\x1b[2J\x1b]0;title\x07", r"\u001b[2J\u001b]0;title\u0007"),
        ("a\r\x00\x7f\x9b", r"a\u000d\u0000\u007f\u009b"),
        ("\u202eright to left", r"\u202eright to left"),
        ("x" * (LINE_CHARACTERS_MAX + 1), "x" * LINE_CHARACTERS_MAX + "…"),
    ],
)
def test_control_characters_in_a_line_from_a_peer_are_escaped(text: str, shown: str) -> None:
    assert shortened(text) == shown


def test_what_utf8_cannot_carry_does_not_stop_the_log(terminal: Terminal, console: Console) -> None:
    console.write("\ud800", "after all")
    assert "after all" in terminal.wait_until(lambda text: "after all" in text)
    assert json.loads(as_json("a", "\ud800", "info", {}))["text"] == "\ud800"


@pytest.mark.parametrize(
    ("environ", "is_coloured"), [({}, True), ({"NO_COLOR": "1"}, False), ({"TERM": "dumb"}, False)]
)
def test_warnings_and_errors_are_coloured_only_if_the_terminal_allows_it(
    monkeypatch: pytest.MonkeyPatch, environ: dict[str, str], is_coloured: bool
) -> None:
    for name, text in ({"TERM": "xterm", "NO_COLOR": ""} | environ).items():
        monkeypatch.setenv(name, text)
    ours, theirs = pty.openpty()
    console = Console("text", theirs)
    console.write("a-1", "all is well")
    console.write("a-1", "not good \x1b[2J", "warning")
    console.write("a-1", "bad", "error")
    console.release()
    console.close(timeout_s=PATIENCE_S)
    with open(ours) as screen:
        well, warning, error = (screen.readline().rstrip("\n") for _ in range(3))
    os.close(theirs)
    assert "\x1b" not in well
    assert "\x1b[2J" not in warning
    assert warning.startswith("\x1b[33m") is is_coloured
    assert (error.startswith("\x1b[31m"), error.endswith("\x1b[0m")) == (is_coloured, is_coloured)


def test_what_is_written_to_a_file_or_pipe_has_no_colour(
    start: Start, terminal: Terminal, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TERM", "xterm")
    console = start()
    console.write("a-1", "bad", "error")
    console.release()
    assert "\x1b" not in terminal.wait_until(lambda text: "bad" in text)
