"""Draw the help screen of ``top`` and its bottom lines: recent events, messages and shortcuts."""

from collections.abc import Sequence

from rich.cells import cell_len
from rich.text import Text

from balancer.cli.top.state_and_keystrokes import Model
from balancer.cli.top.styled_text import (
    GAP,
    MARGIN,
    QUIET,
    RIGHT_MARGIN,
    STRONG,
    TROUBLE,
    WARNING,
    escaped,
    time_of_day,
    wrapped,
)
from balancer.cli.top.worker_table import STYLES
from balancer.protocol.control.channel import Message
from balancer.protocol.control.log_events import RecentEvents, is_of_request

NOTICE_LINES_MAX = 3
_LEVELS = {"warning": WARNING, "error": "red"}
_NOTICES = {"done": "bold green", "error": TROUBLE, "plain": ""}
_SOURCE_MIN, _SOURCE_MAX = 9, 16
_KEYS = (
    ("↑↓", "select"),
    ("d", "drain"),
    ("r", "restart"),
    ("x", "kill"),
    ("u", "ready"),
    ("?", "help"),
    ("q", "quit"),
)


def event_lines(model: Model, width: int, rows: int) -> list[Text]:
    """Return the latest events in at most ``rows`` lines, the newest one last.

    A long event takes two lines. Events about requests get at most half of the lines, so that they
    do not push a worker's death off the screen.
    """
    latest = list(RecentEvents(rows, model.events))
    sources = [cell_len(escaped(event.get("source", ""))) for event in latest]
    source_width = min(max([_SOURCE_MIN, *sources]), _SOURCE_MAX)
    lines: list[Text] = []
    rows_for_requests = rows // 2
    for event in reversed(latest):
        lines_max = min(2, rows - len(lines), rows_for_requests if is_of_request(event) else rows)
        own = _lines_of_event(event, source_width, width, lines_max) if lines_max else []
        lines[:0] = own
        if is_of_request(event):
            rows_for_requests -= len(own)
    return lines


def _lines_of_event(event: Message, source_width: int, width: int, lines_max: int) -> list[Text]:
    style = _LEVELS.get(str(event.get("level")), "")
    source = Text(escaped(event.get("source", "")))
    source.truncate(source_width, overflow="ellipsis", pad=True)
    head = Text(" " * MARGIN).append(time_of_day(str(event.get("time", ""))), QUIET)
    head.append("  ").append_text(source)
    text = Text(escaped(event.get("text", "")), style)
    used = head.cell_len
    first, *rest = wrapped(text, width - used, lines_max)
    return [head + first, *(Text(" " * used) + line for line in rest)]


def footer(model: Model, width: int, now: float) -> list[Text]:
    """Return the screen's bottom lines: a question to confirm, a message, or the shortcuts."""
    if model.unconfirmed is not None:
        command = model.unconfirmed
        process = f" (pid {command.pid})" if command.pid else ""
        asked = f"{command.op} {escaped(command.worker)}{process}? y: yes, any other key: no"
        return wrapped(Text(asked, style="bold yellow"), width, NOTICE_LINES_MAX)
    if (notice := model.notice(now)) is not None:
        text = Text(escaped(notice.text), style=_NOTICES[notice.kind])
        return wrapped(text, width, NOTICE_LINES_MAX)
    if model.is_help_shown:
        return [Text(" " * MARGIN + "press any key to return", QUIET)]
    return [_keys(width, _KEYS if model.workers else _KEYS[-2:])]


def _keys(width: int, known: Sequence[tuple[str, str]]) -> Text:
    """Return the line of keyboard shortcuts; only the main ones if the terminal is narrow."""
    for gap, names in ((GAP, known), (2, known), (2, known[1:]), (2, known[-2:])):
        named = (Text.assemble((key, STRONG), (f" {name}", QUIET)) for key, name in names)
        line = Text(" " * MARGIN) + Text(" " * gap).join(named)
        if line.cell_len <= width - RIGHT_MARGIN:
            return line
    return line


_HELP_KEYS = (
    ("↑ ↓  j k", "select a worker; also page up, page down, home, end"),
    ("d", "drain it: finish its current request, then stop it"),
    ("r", "restart it: start a new process, then stop the old one"),
    ("x  K", "kill it with SIGKILL; another worker gets its request"),
    ("u", "start it again after it was drained or has failed"),
    ("q", "quit; the cluster keeps running"),
)
_HELP_STATES = (
    ("idle busy", "in rotation"),
    ("starting connecting", "starting, not in rotation yet"),
    ("stopping", "was idle, so autoscaling stops it"),
    ("overdue", "still busy with a request that has timed out"),
    ("ejected", "out of rotation for a while after repeated failures"),
    ("draining drained", "taken out of rotation by an operator"),
    ("down failed", "no process; if it has failed, press u to start it"),
    ("unknown", "the balancer does not answer"),
)
_HELP_WIDTH = 22


def help_lines() -> list[Text]:
    """Return the lines of the help screen: the keys, the worker states and the columns."""
    keys = [_line(Text(key, STRONG), meaning) for key, meaning in _HELP_KEYS]
    states = [_line(_coloured(names), meaning) for names, meaning in _HELP_STATES]
    failures = [
        _line(Text("EMPTY", QUIET), "empty replies: the request went to another worker"),
        _line(Text("TIMEOUT DIED GARBLED", QUIET), "timeouts, deaths and invalid replies"),
        _line(Text("P50 P99", QUIET), "duration of its attempts: median, 99th percentile"),
    ]
    return [*keys, Text(), *states, Text(), *failures]


def _coloured(names: str) -> Text:
    return Text(" ").join(Text(name, STYLES[name]) for name in names.split())


def _line(what: Text, meaning: str) -> Text:
    what.truncate(_HELP_WIDTH, pad=True)
    return Text(" " * MARGIN).append_text(what).append(meaning)
