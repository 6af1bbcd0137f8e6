"""Compose the screen of ``top``: header, graphs, workers and events, as far as they fit."""

from dataclasses import dataclass

from rich.console import Group
from rich.text import Text

from balancer.cli.top.footer import event_lines, footer, help_lines
from balancer.cli.top.header import figures, graphs, pools, processes, title
from balancer.cli.top.state_and_keystrokes import Model
from balancer.cli.top.styled_text import MARGIN, QUIET, fitted, wrapped
from balancer.cli.top.worker_table import details, heading, table
from balancer.system.text.number_format import age
from balancer.system.text.run_and_install_commands import TO_TYPE

ROWS_MIN = 4
EVENTS_MIN = 3
EVENTS_ENOUGH = 6
EVENTS_MAX = 12
GRAPHS = 2
GRAPH_LINES_MAX = 4
GAPS = 5


@dataclass(slots=True)
class SectionHeights:
    """How many terminal lines each section of ``top`` gets, such as the graphs or the workers."""

    title: int = 0
    processes: int = 0
    figures: int = 0
    heading: int = 0
    rows: int = 0
    """The number of workers that the table shows."""
    details: int = 0
    pools: int = 0
    events: int = 0
    graph_lines: int = 0
    """Height of each of the two graphs."""
    graph_gap: int = 0
    """1 if an empty line is shown above the graphs, else 0."""
    gaps: int = 0
    """1 if empty lines separate the sections of the screen, else 0."""


def divide_lines(
    height: int, *, workers: int, figures: int, processes: int, details: int, pools: int
) -> SectionHeights:
    """Divide the terminal's lines among the sections of the screen, in order of importance.

    First each section gets its minimum height, or nothing if that does not fit. Then the lines that
    are left go to the sections that can grow. ``workers`` is the number of workers, and the other
    keyword arguments are the heights that those sections need.
    """
    plan = SectionHeights()
    left = height
    for part, lines, cost in (
        ("title", 1, 1),
        ("rows", min(1, workers), min(1, workers)),
        ("figures", figures, figures),
        ("heading", 1, 1),
        ("rows", min(ROWS_MIN, workers), min(ROWS_MIN, workers) - 1),
        ("processes", processes, processes),
        ("details", details, details),
        ("pools", pools, pools),
        ("graph_lines", 1, GRAPHS),
        ("events", EVENTS_MIN, EVENTS_MIN),
        ("gaps", 1, GAPS),
    ):
        if 0 < cost <= left:
            setattr(plan, part, lines)
            left -= cost
    for part, lines_max, each in (
        ("rows", workers, 1),
        ("events", EVENTS_ENOUGH, 1),
        ("graph_gap", 1, 1),
        ("graph_lines", GRAPH_LINES_MAX, GRAPHS),
        ("events", EVENTS_MAX, 1),
    ):
        more = max(0, min(left // each, lines_max - getattr(plan, part)))
        setattr(plan, part, getattr(plan, part) + more)
        left -= more * each
    return plan


def render(model: Model, width: int, height: int, now: float) -> Group:
    """Return the screen: exactly ``height`` lines of exactly ``width`` columns."""
    last = footer(model, width, now)[: max(1, height - 1)]
    room = height - len(last)
    first = [title(model, width, now)]
    if model.is_help_shown:
        first += [Text(), *help_lines()]
    elif model.status is None:
        first += [Text(), *_without_cluster(model, width, now)]
    else:
        return Group(*_with_cluster(model, width, room, first), *fitted(last, width, len(last)))
    return Group(*fitted(first, width, room), *fitted(last, width, len(last)))


def _with_cluster(model: Model, width: int, height: int, first: list[Text]) -> list[Text]:
    parts = {
        "processes": processes(model, width),
        "figures": figures(model, width),
        "details": details(model, width),
        "pools": pools(model),
    }
    plan = divide_lines(
        height, workers=len(model.workers), **{part: len(lines) for part, lines in parts.items()}
    )
    gap = [Text()] * plan.gaps
    above = first[: plan.title] + parts["processes"][: plan.processes] + gap
    above += parts["figures"][: plan.figures]
    above += [Text()] * plan.graph_gap + graphs(model, width, plan.graph_lines) + gap
    above += parts["pools"][: plan.pools]
    above += _workers(model, width, plan) + gap + parts["details"][: plan.details]
    below = event_lines(model, width, plan.events) + gap
    return fitted(above, width, height - len(below)) + fitted(below, width, len(below))


def _workers(model: Model, width: int, plan: SectionHeights) -> list[Text]:
    if not model.workers:
        return [Text(" " * MARGIN + "no workers", QUIET)][: plan.heading]
    return [heading(model, width, plan.rows)][: plan.heading] + table(model, width, plan.rows)


def _without_cluster(model: Model, width: int, now: float) -> list[Text]:
    if model.is_waiting:
        return []
    since = "" if model.ended_at is None else f" It ended {age(now - model.ended_at)} ago."
    option = "" if model.name == "default" else f" --name {model.name}"
    problem = wrapped(Text(f"No cluster named '{model.name}' is running.{since}"), width, 3)
    start = wrapped(Text(f"Start one with: {TO_TYPE}{option}"), width, 3)
    hint = wrapped(Text("It is shown here as soon as it runs.", QUIET), width, 2)
    return [*problem, Text(), *start, *hint]
