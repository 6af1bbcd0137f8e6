"""The row ``echo`` as a bar chart: SVG by hand, readable on a light and on a dark page."""

import math
from collections.abc import Iterator
from html import escape

from tests.tools.benchmarks.rounds import Results
from tests.tools.benchmarks.rows.rows_of_echo import section_of

FIGURE = "req/s"
OURS = {
    "client": "this project, with Client",
    "client+batch": "the same with --batch-max 32",
}
LABELS = {
    **OURS,
    "executor": "ProcessPoolExecutor",
    "pool": "multiprocessing.Pool",
    "pebble": "Pebble",
    "loop": "a minimal balancer in Python, no failover",
    "proxy": "libzmq's proxy in C, no failover",
    "direct": "no balancer, no failover",
}
IN_FLIGHT = (1, 64, 256)
LABEL_WIDTH = 275
PANEL_WIDTH = 160
PANEL_GAP = 36
BAR_HEIGHT = 14
BAR_STEP = 20
HEAD_HEIGHT = 56
FOOT_HEIGHT = 26

STYLE = """
text { font: 12px system-ui, sans-serif; fill: #1f2328; }
line { stroke: #d0d7de; }
.head { font-weight: 600; }
.peer { fill: #afb8c1; }
.ours { fill: #0969da; }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3; }
  line { stroke: #30363d; }
  .peer { fill: #57606a; }
  .ours { fill: #58a6ff; }
}
"""


def draw(results: Results) -> str:
    """A panel for each number of requests in flight, all on the same scale."""
    names = [name for name in LABELS if any(_rate(results, one, name) for one in IN_FLIGHT)]
    most = max((_rate(results, one, name) for one in IN_FLIGHT for name in names), default=0.0)
    width = LABEL_WIDTH + len(IN_FLIGHT) * (PANEL_WIDTH + PANEL_GAP)
    height = HEAD_HEIGHT + BAR_STEP * len(names) + FOOT_HEIGHT
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" '
        f'width="{width}" height="{height}" role="img">',
        "<title>Answers a second, by requests in flight</title>",
        f"<style>{STYLE}</style>",
        f'<text class="head" x="{LABEL_WIDTH}" y="18">Answers a second</text>',
    ]
    for at, name in enumerate(names):
        place = f'x="{LABEL_WIDTH - 10}" y="{HEAD_HEIGHT + at * BAR_STEP + BAR_HEIGHT - 3}"'
        parts.append(f'<text {place} text-anchor="end">{escape(LABELS[name])}</text>')
    for at, in_flight in enumerate(IN_FLIGHT):
        parts.append(f'<g transform="translate({LABEL_WIDTH + at * (PANEL_WIDTH + PANEL_GAP)} 0)">')
        parts += _panel(results, in_flight, names, max(most, 1.0))
        parts.append("</g>")
    return "\n".join([*parts, "</svg>", ""])


def _panel(results: Results, in_flight: int, names: list[str], most: float) -> Iterator[str]:
    yield f'<text x="0" y="{HEAD_HEIGHT - 12}">{in_flight} in flight</text>'
    bottom = HEAD_HEIGHT + BAR_STEP * len(names)
    for tick in _ticks(most):
        x = f"{PANEL_WIDTH * tick / most:.1f}"
        yield f'<line x1="{x}" x2="{x}" y1="{HEAD_HEIGHT - 4}" y2="{bottom}"/>'
        yield f'<text x="{x}" y="{bottom + 14}" text-anchor="middle">{tick:,}</text>'
    for at, name in enumerate(names):
        length = max(1.0, PANEL_WIDTH * _rate(results, in_flight, name) / most)
        yield (
            f'<rect class="{"ours" if name in OURS else "peer"}" y="{HEAD_HEIGHT + at * BAR_STEP}" '
            f'width="{length:.1f}" height="{BAR_HEIGHT}" rx="2"/>'
        )


def _ticks(most: float) -> range:
    """Return round numbers from 0 on. There are at most three, so their texts do not overlap."""
    power = 10 ** math.floor(math.log10(most))
    step = next(one for one in (power // 2, power, 2 * power, 5 * power) if 3 * one > most)
    return range(0, math.floor(most) + 1, step)


def _rate(results: Results, in_flight: int, name: str) -> float:
    return results.median(section_of(in_flight), name, FIGURE) or 0.0
