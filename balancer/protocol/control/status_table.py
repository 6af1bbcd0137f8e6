"""Lay out a table of the command ``status``, and fit it to the width of a terminal."""

import textwrap
from collections.abc import Sequence, Set

FIXED_COLUMNS = 9
"""How many columns at the left are never dropped, however narrow the terminal is. A script may read
these columns by position even when the output goes to a terminal, as with ``ssh -t``."""
_Rows = Sequence[Sequence[str]]


def table_lines(rows: _Rows, texts: Set[int], width: int = 0) -> list[str]:
    """Return the lines of a table whose first row has the titles, and whose last column has free
    text. The columns in ``texts`` and the last one are aligned left, the others right.

    A table that is wider than ``width`` loses columns from the right, except for the fixed ones and
    the last one. A ``width`` of 0 means no limit.
    """
    lines = _aligned(rows, texts)
    if not width or max(map(len, lines)) <= width:
        return lines
    if len(rows[0]) > FIXED_COLUMNS + 1:
        return table_lines([[*row[:-2], row[-1]] for row in rows], texts, width)
    return _with_long_texts_below(rows, texts, width)


def shortened(text: str, characters_max: int) -> str:
    return text if len(text) <= characters_max else text[: characters_max - 3] + "..."


def _with_long_texts_below(rows: _Rows, texts: Set[int], width: int) -> list[str]:
    """Return the lines of a table that is too wide although no further column may be dropped. A
    text that does not fit into the last column is shortened there, and repeated in full below the
    table. Rows wrap only if the fixed columns alone are too wide, as with very long worker
    names."""
    title = rows[0][-1]
    gap = "  " if len(_aligned(rows, texts)[0]) <= width else " "
    room = len(title) + max(0, width - len(_aligned(rows, texts, gap)[0]))
    table = _aligned([[*row[:-1], shortened(row[-1], room)] for row in rows], texts, gap)
    wrapper = textwrap.TextWrapper(width, break_long_words=False, break_on_hyphens=False)
    notes = [f"{title} of {row[0]}: {row[-1]}" for row in rows if len(row[-1]) > room]
    below = [line for note in notes for line in wrapper.wrap(note)]
    return [*table, "", *below] if below else table


def _aligned(rows: _Rows, texts: Set[int], gap: str = "  ") -> list[str]:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)][:-1]
    cells = [f"{{:{'<' if place in texts else '>'}{width}}}" for place, width in enumerate(widths)]
    return [gap.join([*cells, "{}"]).format(*row).rstrip() for row in rows]
