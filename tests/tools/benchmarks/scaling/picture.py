"""The load and the number of workers over time, as SVG. Its background suits any page."""

from collections.abc import Iterator, Sequence

from tests.tools.benchmarks.scaling.clusters import WORKERS_MAX
from tests.tools.benchmarks.scaling.loads import Load

WIDTH = 840
HEIGHT = 250
LEFT = 36
RIGHT = WIDTH - 28
TOP = 48
BOTTOM = HEIGHT - 32
LOAD_POINTS = 200
TIME_TICKS = 5

STYLE = """
text { fill: #1f2328 }
.tick { fill: #57606a; font-size: 12px }
.grid { stroke: #d0d7de; stroke-width: 0.5 }
.load { fill: #afb8c1; fill-opacity: 0.55 }
.workers { fill: none; stroke: #0969da; stroke-width: 2; stroke-linejoin: round }
"""


def draw(load: Load, counts: Sequence[tuple[float, int]], seconds: float) -> str:
    """``counts`` has each time at which the number of workers changed, and the new number."""
    times_s = [seconds * step / LOAD_POINTS for step in range(LOAD_POINTS + 1)]
    wave = " ".join(f"{_x(at_s / seconds)},{_y(load(at_s))}" for at_s in times_s)
    steps = "".join(f"H{_x(at_s / seconds)}V{_y(count)}" for at_s, count in dict(counts).items())
    first = dict(counts)[counts[0][0]]
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}" '
        'role="img" font-family="sans-serif" font-size="14">',
        f"<title>The load and the number of workers during {seconds:g} seconds</title>",
        f"<style>{STYLE}</style>",
        f'<rect width="{WIDTH}" height="{HEIGHT}" rx="6" fill="#fff"/>',
        *_axes(seconds),
        f'<polygon class="load" points="{LEFT},{BOTTOM} {wave} {RIGHT},{BOTTOM}"/>',
        f'<path class="workers" d="M{LEFT} {_y(first)}{steps}H{RIGHT}"/>',
        f'<path class="workers" d="M{LEFT} 22h22"/>',
        f'<text x="{LEFT + 30}" y="27">worker processes with -w 1..{WORKERS_MAX}</text>',
        f'<rect class="load" x="{LEFT + 270}" y="15" width="22" height="14"/>',
        f'<text x="{LEFT + 300}" y="27">average load, in busy workers</text>',
    ]
    return "\n".join([*parts, "</svg>", ""])


def _axes(seconds: float) -> Iterator[str]:
    for workers in range(0, WORKERS_MAX + 1, 2):
        yield f'<path class="grid" d="M{LEFT} {_y(workers)}H{RIGHT}"/>'
        place = f'x="{LEFT - 10}" y="{_y(workers)}" dy="4" text-anchor="end"'
        yield f'<text class="tick" {place}>{workers}</text>'
    for tick in range(TIME_TICKS + 1):
        place = f'x="{_x(tick / TIME_TICKS)}" y="{BOTTOM + 20}" text-anchor="middle"'
        yield f'<text class="tick" {place}>{seconds * tick / TIME_TICKS:g} s</text>'


def _x(share: float) -> str:
    return f"{LEFT + (RIGHT - LEFT) * share:.1f}"


def _y(workers: float) -> str:
    return f"{BOTTOM - (BOTTOM - TOP) * workers / WORKERS_MAX:.1f}"
