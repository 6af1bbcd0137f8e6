"""Compose styled lines of text for the screen."""

from collections.abc import Iterable, Sequence
from datetime import datetime

from rich.text import Text

from balancer.system.text.number_format import count, plural
from balancer.system.text.printable_text import printable_line

MARGIN = 2
"""Empty columns at the left edge of the screen."""
RIGHT_MARGIN = 1
GAP = 3

QUIET = "bright_black"
STRONG = "bold"
WARNING = "yellow"
TROUBLE = "bold red"


def pair(label: str, value: str, style: str = "") -> Text:
    """Return a dim label followed by its value."""
    return Text.assemble((f"{label} ", QUIET), (value, style))


def flow(parts: Iterable[Text], width: int) -> list[Text]:
    """Lay out the texts side by side, and start a new line whenever ``width`` is reached."""
    lines: list[Text] = []
    for part in parts:
        if lines and lines[-1].cell_len + GAP + part.cell_len <= width - RIGHT_MARGIN:
            lines[-1].append(" " * GAP).append_text(part)
        else:
            lines.append(Text(" " * MARGIN).append_text(part))
    return lines


def justified(left: Text, right: Text, width: int) -> Text:
    """Place one text at each end of the line. If both do not fit, leave out the right one."""
    room = width - RIGHT_MARGIN - left.cell_len - right.cell_len
    if room < GAP:
        return left
    return left.copy().append(" " * room).append_text(right)


def wrapped(text: Text, width: int, lines_max: int) -> list[Text]:
    """Wrap the text between words, into at most ``lines_max`` lines. The last line takes all the
    rest, even if it is then too wide."""
    room = max(1, width - MARGIN - RIGHT_MARGIN)
    words, lines = text.plain.split(" "), [""]
    for word in words:
        longer = f"{lines[-1]} {word}".lstrip(" ")
        if Text(longer).cell_len <= room or not lines[-1] or len(lines) == lines_max:
            lines[-1] = longer
        else:
            lines.append(word)
    return [Text(" " * MARGIN + line, style=text.style) for line in lines]


def fitted(lines: Sequence[Text], width: int, number: int) -> list[Text]:
    """Cut or pad the lines to exactly ``number`` lines of exactly ``width`` columns."""
    result = [line.copy() for line in lines[:number]]
    result += [Text() for _ in range(number - len(result))]
    for line in result:
        line.no_wrap, line.overflow = True, "crop"
        line.truncate(max(1, width - RIGHT_MARGIN), overflow="ellipsis", pad=True)
        line.pad_right(width - line.cell_len)
    return result


def escaped(text: object) -> str:
    """Return untrusted text as one line, with control characters escaped.

    If the text has several lines, return the first line and a note such as "(and 3 lines)".
    """
    first, *rest = str(text).splitlines() or [""]
    return printable_line(first) + (
        f" (and {plural(len(rest), 'line', write=count)})" if rest else ""
    )


def time_of_day(date: str) -> str:
    """Return the time of an ISO date in the local time zone."""
    try:
        return datetime.fromisoformat(date).astimezone().strftime("%H:%M:%S")
    except ValueError:
        return "        "
