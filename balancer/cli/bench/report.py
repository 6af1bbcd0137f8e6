"""Format the result of ``bench`` as plain text of at most 80 columns."""

import textwrap
from collections.abc import Mapping, Sequence
from itertools import batched
from typing import Any

from balancer.cli.bench.results import INTERRUPTED, Result
from balancer.cli.bench.schedule import LATE_S
from balancer.system.text.number_format import duration, number, plural
from balancer.system.text.printable_text import printable_line
from balancer.system.text.units import format_duration_s

COLUMNS = 80
TITLE_COLUMNS = 13
HISTOGRAM_ROWS_MAX = 12
HISTOGRAM_BAR_COLUMNS = 48
TIMELINE_COLUMNS_MAX = 51
"""The greatest width of the timeline chart. A run is divided into at most 50 intervals, and one
more column is for the answers that arrive after its planned end."""

_EIGHTHS = " ▏▎▍▌▋▊▉█"
_HEIGHTS = " ▁▂▃▄▅▆▇█"

_BODY_SHARE = 0.999
_SHARES = {"p50": "p50", "p90": "p90", "p99": "p99", "p99_9": "p99.9", "max": "max"}
_HINTS = {
    "client_limit": "each client has a limit of open requests; lower --concurrency or --rate, "
    "or start the cluster with a higher --client-limit",
    "handler_error": (
        "if the handler cannot process this request, send another one with --request JSON"
    ),
    "exhausted": "if no handler can process this request, send another one with --request JSON",
}


def render(result: Result) -> str:
    """Return the whole report, ending with a newline."""
    blocks = (
        [_heading(result)],
        _counts(result),
        _latencies(result),
        _histogram(result),
        _timeline(result),
        _conclusion(result),
    )
    return "\n\n".join("\n".join(lines) for lines in blocks if lines) + "\n"


def _heading(result: Result) -> str:
    load = result["load"]
    how = (
        f"{load['concurrency']} at once"
        if load["loop"] == "closed"
        else f"{number(load['rate_per_s'])} a second"
    )
    target = f"cluster {result['cluster']} at " if result["cluster"] else ""
    how_long = format_duration_s(load["duration_s"])
    how_large = plural(load["payload_bytes"], "byte", write=number)
    text = f"{target}{printable_line(result['address'])}: {how} for {how_long}, {how_large} each"
    return _wrapped(text, 0)


# --- outcomes -----------------------------------------------------------------------------------


def _counts(result: Result) -> list[str]:
    lines = [
        _titled("requests", f"{number(result['sent'])} in {result['took_s']:.1f} s"),
        _titled("answered", f"{number(result['answered'])}, {_endings(result)}"),
    ]
    if result["unanswered"]:
        reasons = _counted(result["unanswered_by_reason"])
        lines.append(_titled("unanswered", f"{number(result['unanswered'])}: {reasons}"))
    lines.append(_titled("failovers", _failovers(result)))
    if result["schedule"]:
        lines.append(_titled("schedule", _schedule_text(result["schedule"])))
    for kind, text in result["first_errors"].items():
        lines.append(_titled("first error", printable_line(f"{kind}: {text}")))
    hints = {_HINTS.get(kind.partition(" ")[2], "") for kind in result["first_errors"]}
    lines += [_titled("hint", hint) for hint in sorted(hints) if hint]
    return lines


def _endings(result: Result) -> str:
    endings = [f"{number(result['answered_per_s'])}/s"]
    good, total = result["by_status"].get("200", 0), result["answered"]
    if 0 < good < total:
        endings.append(f"with 200 {number(result['answered_per_s'] * good / total)}/s")
    if result["by_status"]:
        endings.append(f"status {_counted(result['by_status'])}")
    if result["by_reason"]:
        endings.append(f"reason {_counted(result['by_reason'])}")
    return "; ".join(endings)


def _counted(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{printable_line(name)} x {number(count)}" for name, count in counts.items())


def _failovers(result: Result) -> str:
    text = number(result["failovers"])
    if result["failed_tries"]:
        text += f"; tries that failed: {_counted(result['failed_tries'])}"
    return text


def _schedule_text(schedule: Mapping[str, Any]) -> str:
    behind = duration(schedule["behind_max_ms"])
    if schedule["kept"]:
        return f"kept; the sender was at most {behind} behind"
    late = f"{number(schedule['late'])} of {number(schedule['due'])} requests were sent more than "
    late += f"{duration(LATE_S * 1000)} late (the worst was {behind} late)"
    if schedule["unsent"]:
        late += f", and {number(schedule['unsent'])} were never sent"
    return f"NOT KEPT: {late}; latencies count from the scheduled times"


def _latencies(result: Result) -> list[str]:
    rows = [
        f"{title:<{TITLE_COLUMNS}}" + "".join(f"{duration(figures[key]):>12}" for key in _SHARES)
        for title, figures in (
            ("status 200", result["latency_ms"]["ok"]),
            ("all others", result["latency_ms"]["failed"]),
        )
        if figures
    ]
    if not rows:
        return []
    return [f"{'latency':<{TITLE_COLUMNS}}" + "".join(f"{n:>12}" for n in _SHARES.values()), *rows]


# --- charts -------------------------------------------------------------------------------------


def bar(value: float, largest: float, width: int) -> str:
    """Return a horizontal bar, exact to an eighth of a character. Only 0 gives an empty bar."""
    if not value:
        return ""
    eighths = max(1, round(value / largest * width * 8))
    return "█" * (eighths // 8) + _EIGHTHS[eighths % 8].strip()


def heights(values: Sequence[float], largest: float) -> str:
    """Return a sparkline: one vertical bar for each value. Only 0 gives an empty bar."""
    return "".join(_HEIGHTS[max(1, round(v / largest * 8)) if v else 0] for v in values)


def _histogram(result: Result) -> list[str]:
    """Return the lines of the latency histogram. Each line shows one or more buckets.

    The buckets with the slowest 0.1 % of the requests share the last line. Otherwise a few outliers
    would take up most of the lines.
    """
    rows = _histogram_rows(result["histogram"])
    largest = max((count for _, count in rows), default=0)
    return [
        f"{label:>{TITLE_COLUMNS - 1}} "
        f"{bar(count, largest, HISTOGRAM_BAR_COLUMNS):<{HISTOGRAM_BAR_COLUMNS}}"
        f"{number(count):>{COLUMNS - TITLE_COLUMNS - HISTOGRAM_BAR_COLUMNS - 1}}"
        for label, count in rows
    ]


def _histogram_rows(buckets: Sequence[Mapping[str, Any]]) -> list[tuple[str, int]]:
    body_max = _BODY_SHARE * sum(bucket["count"] for bucket in buckets)
    body = list[Mapping[str, Any]]()
    rest = 0
    seen = 0
    for bucket in buckets:
        if seen < body_max and bucket["up_to_ms"] is not None:
            body.append(bucket)
        else:
            rest += bucket["count"]
        seen += bucket["count"]
    step = -(-len(body) // HISTOGRAM_ROWS_MAX)
    # The buckets are grouped from the slow end. If they do not divide evenly, the incomplete group
    # is then the first row, and the last row ends where the row of the outliers begins.
    groups = [body[max(0, end - step) : end] for end in range(len(body), 0, -step or -1)][::-1]
    rows = [
        (f"≤ {_limit(group[-1]['up_to_ms'])}", sum(bucket["count"] for bucket in group))
        for group in groups
    ]
    if rest:
        rows.append((f"> {_limit(body[-1]['up_to_ms'])}" if body else "longer", rest))
    return rows


def _limit(milliseconds: float) -> str:
    return f"{milliseconds:g} ms" if milliseconds < 1000 else f"{milliseconds / 1000:g} s"


def _timeline(result: Result) -> list[str]:
    timeline = result["timeline"]
    slots = len(timeline["kills"])
    if not slots:
        return []
    step = -(-slots // TIMELINE_COLUMNS_MAX)
    slot_s = timeline["slot_s"] * step
    ok = [sum(part) for part in batched(timeline["ok"], step, strict=False)]
    failed = [sum(part) for part in batched(timeline["failed"], step, strict=False)]
    longest_ms = [max(part) for part in batched(timeline["longest_ms"], step, strict=False)]
    kills = [sum(part) for part in batched(timeline["kills"], step, strict=False)]
    end = f"{slots * timeline['slot_s']:.4g} s"
    ruler = f"0 s{end:>{max(len(end) + 1, len(ok) - 3)}}"
    lines = [
        _row("time", ruler, f"({slot_s:.3g} s each)"),
        _row("answers 200", heights(ok, max(ok)), f"max {number(round(max(ok) / slot_s))}/s"),
    ]
    if any(failed):
        lines.append(_row("failed", heights(failed, max(failed)), number(sum(failed))))
    lines.append(
        _row("longest", heights(longest_ms, max(longest_ms)), f"max {duration(max(longest_ms))}")
    )
    if result["kills"]:
        marks = "".join(
            " " if not n else "x" if n == 1 else f"{n}" if n < 10 else "#" for n in kills
        )
        lines.append(_row("kill -9", marks, number(sum(kills))))
    return lines


# --- conclusion ---------------------------------------------------------------------------------


def _conclusion(result: Result) -> list[str]:
    texts = []
    if result["interrupted"]:
        still_open = result["unanswered_by_reason"].get(INTERRUPTED, 0)
        requests = plural(still_open, "request was", "requests were", number)
        texts.append(f"interrupted: {requests} still open")
    kills = result["kills"]
    if kills:
        texts.append(
            f"{plural(kills['workers'], 'worker was', 'workers were', number)} killed, "
            f"{number(kills['caught_requests'])} of {number(result['sent'])} requests were caught "
            f"by it, {number(result['failed'])} failed"
        )
        missed = kills["missed"].items()
        texts += [
            printable_line(f"{number(n)} of the planned kills did not happen: {why}")
            for why, n in missed
        ]
    elif result["failed"]:
        texts.append(f"{number(result['failed'])} of {number(result['sent'])} requests failed")
    return [_wrapped(text, 0) for text in texts]


def _row(title: str, picture: str, note: str) -> str:
    return f"{title:<{TITLE_COLUMNS}}{picture}  {note}"


def _titled(title: str, text: str) -> str:
    return _wrapped(f"{title:<{TITLE_COLUMNS}}{text}", TITLE_COLUMNS)


def _wrapped(text: str, indent: int) -> str:
    return textwrap.fill(text, COLUMNS, subsequent_indent=" " * indent, break_on_hyphens=False)
