"""Record the README's animation: ``top`` and ``bench`` on a real cluster whose workers are killed.

Both commands run in pseudo-terminals. Their screens are read a few times a second and written as an
SVG that needs no script. A viewer without animation shows the last frame.
"""

import argparse
import os
import re
import time
from collections import defaultdict
from contextlib import closing
from html import escape
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from tests.support.cluster import LaunchedCluster, run_cluster_command
from tests.support.processes import PROJECT
from tests.support.top.terminals import Terminal
from tests.support.waiting import PATIENCE_S

PICTURE = PROJECT / "balancer/docs/pictures/failover.svg"
START = "workers.demo:slow -w 4"
TOP = "top --interval 250ms"
BENCH = "bench --request 0.05 --kill-every 2s --duration {seconds}s"
NO_LOSS = re.compile(r"[1-9]\d* workers? w\w+ killed, .* 0 failed")

COLUMNS, TOP_LINES = 100, 24
FRAME_S, LAST_FRAME_S = 0.25, 4.0
CELL_WIDTH, CELL_HEIGHT, MARGIN = 8, 15, 10
COLORS = {
    "red": "#ff7b72",
    "green": "#56d364",
    "brown": "#e3b341",
    "blue": "#79c0ff",
    "magenta": "#d2a8ff",
    "cyan": "#56d4dd",
}
"""By the names of the terminal emulator. Other colors are shown as plain text."""


class Run(NamedTuple):
    """Characters of one color, and their place on the screen."""

    line: int
    column: int
    text: str
    color: str


class Frame(NamedTuple):
    at_s: float
    runs: list[Run]


def record(seconds: int) -> list[Frame]:
    """Load a cluster for so long. Raise RuntimeError unless workers died and no request failed."""
    bench_line = BENCH.format(seconds=seconds)
    cluster = LaunchedCluster(*START.split())
    cluster.name = f"demo-{os.getpid()}"
    with cluster:
        cluster.wait_for_workers(4)

        def terminal(line: str, lines: int) -> closing[Terminal]:
            command = run_cluster_command(*line.split())
            return closing(Terminal(COLUMNS, lines, *command, env={"CLUSTER_NAME": cluster.name}))

        with terminal(TOP, TOP_LINES) as top:
            top.wait_for("q quit")
            with terminal(bench_line, 50) as bench:
                frames, result = watch(top, bench, bench_line, seconds + PATIENCE_S)
    if not NO_LOSS.fullmatch(result):
        raise RuntimeError(f"bench ended with: {result}")
    return frames


def watch(
    top: Terminal, bench: Terminal, bench_line: str, limit_s: float
) -> tuple[list[Frame], str]:
    """Return the frames until ``bench`` ends, and its last line, which is all they show of it."""
    frames: list[Frame] = []
    began_at = time.monotonic()
    while (at_s := time.monotonic() - began_at) < limit_s:
        has_ended = bench.process.poll() is not None
        last_line = bench.screen().rstrip().rpartition("\n")[2]
        runs = [
            Run(0, 0, f"$ failover-cluster {TOP}", "blue"),
            *runs_of(top, first_line=1),
            Run(TOP_LINES + 2, 0, f"$ failover-cluster {bench_line}", "blue"),
            Run(TOP_LINES + 3, 0, last_line, "green" if has_ended else "default"),
        ]
        frames.append(Frame(at_s, runs))
        if has_ended:
            return frames, last_line
        time.sleep(FRAME_S)
    raise RuntimeError("bench did not end")


def runs_of(terminal: Terminal, first_line: int) -> list[Run]:
    """Return what the terminal shows. Gaps end a run, so that what stays the same is kept once."""
    runs = []
    for line, cells in enumerate(terminal.cells(), first_line):
        column = 0
        for color, same in groupby(cells, lambda cell: cell.fg):
            text = "".join(cell.data for cell in same)
            for found in re.finditer(r"\S+(?: \S+)*", text):
                runs.append(Run(line, column + found.start(), found[0], color))
            column += len(text)
    return runs


def as_svg(frames: list[Frame]) -> str:
    """Return the animation. Runs that are seen in the same frames share one group."""
    seen_in: dict[Run, set[int]] = defaultdict(set)
    for number, frame in enumerate(frames):
        for run in frame.runs:
            if run.text:
                seen_in[run].add(number)
    groups: dict[tuple[bool, ...], list[Run]] = defaultdict(list)
    for run, numbers in seen_in.items():
        groups[tuple(number in numbers for number in range(len(frames)))].append(run)

    width = COLUMNS * CELL_WIDTH + 2 * MARGIN
    height = (TOP_LINES + 4) * CELL_HEIGHT + 2 * MARGIN
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" '
        'font-family="DejaVu Sans Mono,Menlo,Consolas,monospace" font-size="13" fill="#e6edf3">',
        f"<title>failover-cluster {START}, "
        "recorded by python -m tests.tools.manual.recording</title>",
        f'<rect width="{width}" height="{height}" rx="6" fill="#0d1117"/>',
    ]
    for is_seen, runs in groups.items():
        texts = "".join(map(as_text, runs))
        lines.append(f'<g opacity="{is_seen[-1]:d}">{animation(frames, is_seen)}{texts}</g>')
    return "\n".join([*lines, "</svg>\n"])


def animation(frames: list[Frame], is_seen: tuple[bool, ...]) -> str:
    """Return the element that shows its group in these frames."""
    total_s = frames[-1].at_s + LAST_FRAME_S
    changes = [0, *(n for n in range(1, len(frames)) if is_seen[n] != is_seen[n - 1])]
    times = ";".join(f"{frames[n].at_s / total_s:.3f}" if n else "0" for n in changes)
    values = ";".join(f"{is_seen[n]:d}" for n in changes)
    return (
        f'<animate attributeName="opacity" values="{values}" keyTimes="{times}" '
        f'dur="{total_s:.1f}s" calcMode="discrete" repeatCount="indefinite"/>'
    )


def as_text(run: Run) -> str:
    """Return the element of a run. Its length is fixed, because fonts differ in width."""
    x, y = MARGIN + run.column * CELL_WIDTH, MARGIN + run.line * CELL_HEIGHT + 12
    fill = f' fill="{COLORS[run.color]}"' if run.color in COLORS else ""
    text = escape(run.text, quote=False).replace("  ", "\N{NO-BREAK SPACE}" * 2)
    return f'<text x="{x}" y="{y}" textLength="{len(run.text) * CELL_WIDTH}"{fill}>{text}</text>'


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=7, help="duration of the load")
    parser.add_argument("--output", type=Path, default=PICTURE, help="the file to write")
    options = parser.parse_args()
    options.output.write_text(as_svg(record(options.seconds)), encoding="utf-8")
