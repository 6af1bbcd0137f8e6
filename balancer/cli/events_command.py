"""The command ``events``: print what happens in a cluster."""

import argparse
import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from balancer.cli.arguments import OK
from balancer.cli.shared_options import add_json, add_last
from balancer.control.queries import follow
from balancer.text.printable_text import printable_line

LAST_EVENTS = 10
EVENTS_MAX = 2000


def add_events_options(parser: argparse.ArgumentParser) -> None:
    add_last(parser, LAST_EVENTS, EVENTS_MAX)
    parser.add_argument(
        "--no-follow",
        dest="follow",
        action="store_false",
        default=True,
        help="exit after the latest events",
    )
    add_json(parser)


def show_events(name: str, words: Mapping[str, Any], as_json: bool) -> int:
    """Print the latest events, then new ones until the cluster ends or output is closed."""
    for record in follow(name, {"last": LAST_EVENTS, **words}):
        if as_json:
            print(json.dumps(record), flush=True)
        else:
            print(format_event(record), flush=True)
    return OK


def format_event(record: Mapping[str, Any]) -> str:
    """Format an event like a line of the log. Further lines of an event, such as a stack, are
    indented."""
    first, *rest = str(record["text"]).splitlines() or [""]
    head = f"{time_of_day(record['time'])} {printable_line(str(record['source'])):<11} "
    lines = [head + printable_line(first), *(f"    {printable_line(line)}" for line in rest)]
    return "\n".join(lines)


def time_of_day(date: str) -> str:
    """Return the local time of day, in the format of the log."""
    return datetime.fromisoformat(date).astimezone().strftime("%H:%M:%S.%f")[:-3]
