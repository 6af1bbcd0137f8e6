"""Escape and shorten text from users and other processes, for terminals and line-based readers."""

import re

QUOTE_CHARACTERS_MAX = 100
PATH_CHARACTERS_MAX = 300
"""Longest path that an error message shows in full."""
MESSAGE_CHARACTERS_MAX = 1500
QUOTED_LINE = "| "
"""The prefix of each line in the log that is a process's output, or continues a message. It keeps
such a line from passing for one of the cluster's own."""

# Characters that could move the cursor, colour the screen, begin a line or reverse the text.
_CONTROLS = [*range(0x20), *range(0x7F, 0xA0), 0x2028, 0x2029, *range(0x202A, 0x202F)]
_CONTROLS += range(0x2066, 0x206A)
# The escapes have JSON's syntax, so that a JSON text is still valid after it has been escaped.
_ESCAPES = {code: f"\\u{code:04x}" for code in _CONTROLS}
_ESCAPES_IN_BLOCKS = {code: text for code, text in _ESCAPES.items() if chr(code) not in "\n\t"}
_ESCAPES |= {ord("\n"): r"\n", ord("\t"): r"\t"}
_COLOUR_CODE = re.compile(r"\x1b\[[0-9;:]*m")


def printable_line(text: str) -> str:
    """Return the text as a single line, with all control characters escaped."""
    return text.translate(_ESCAPES)


def printable_block(text: str) -> str:
    """Return the text with its control characters escaped, except line feed and tab."""
    return text.translate(_ESCAPES_IN_BLOCKS)


def marked_lines(text: str) -> list[str]:
    """Split a log message into lines, and prefix all but the first with "| ", so that text from a
    user cannot pass for a log entry. Drop colour codes, whose escapes would be hard to read."""
    # Not splitlines(), which would also split at other control characters, such as a form feed.
    first, *rest = _COLOUR_CODE.sub("", text).removesuffix("\n").split("\n")
    return [first, *(QUOTED_LINE + line for line in rest)]


def excerpt(text: str, characters_max: int = QUOTE_CHARACTERS_MAX) -> str:
    """Return the text, or only its start and its end if it is too long."""
    if len(text) <= characters_max:
        return text
    half = (characters_max - 1) // 2
    return f"{text[:half]}…{text[-half:]}"


def quoted(value: object) -> str:
    """Return the repr of a value, short enough for an error message."""
    return excerpt(repr(value))


def short_message(text: str) -> str:
    """Return an error message as one line of limited length. This is for messages that may repeat
    long user input, such as those of argparse and tomllib."""
    words = [excerpt(one) if len(one) > PATH_CHARACTERS_MAX else one for one in text.split(" ")]
    return excerpt(printable_line(" ".join(words)), MESSAGE_CHARACTERS_MAX)
