"""Read the lines of a text file in UTF-8, UTF-16 or UTF-32, with any kind of line ends."""

import io
import re
from collections.abc import Iterator
lazy import json
lazy import unicodedata

_BYTE_ORDER_MARK = "\ufeff"
_DOS_END_OF_FILE = "\x1a"
LINE_CHARACTERS_MAX = 128 << 20


def read_lines(file: io.BufferedReader, encoding: str = "utf-8") -> Iterator[str]:
    """Decode a file, and yield each line without its line end as soon as it is complete. After
    a CR, that takes one more character, which may be an LF. Bytes that are not UTF-8 raise no error
    here, so the caller must pass each line to ``check_line``.

    ``encoding`` applies unless the first bytes show another encoding. Raise ValueError if UTF-16 or
    UTF-32 text is damaged. Also raise it if a line is too long, because an endless input without a
    line end would fill the memory.
    """
    # ``peek`` reads only once, so a short line from a pipe does not wait for the next line.
    if not (start := file.peek()):
        return
    # ASCII comes from the C locale, as under cron. The text is more likely to be UTF-8.
    if (detected := json.detect_encoding(start)) != "utf-8" or encoding == "ascii":
        encoding = detected
    errors = "strict" if encoding.startswith(("utf-16", "utf-32")) else "surrogateescape"
    text = io.TextIOWrapper(file, encoding, errors, newline="")
    number, line = 1, ""
    while True:
        follows_return = line.endswith("\r")
        try:
            line = text.readline(LINE_CHARACTERS_MAX + len("\r\n"))
        except UnicodeError as error:
            raise ValueError(
                f"the text begins as {encoding.upper()}, but is cut off or continues in another "
                "encoding; save it as UTF-8"
            ) from error
        if len(content := line.rstrip("\r\n")) > LINE_CHARACTERS_MAX:
            raise ValueError(
                f"line {number} is longer than {LINE_CHARACTERS_MAX >> 20}MiB; write one request "
                "on each line, or send so large a request with balancer.Client"
            )
        if content == line:
            break
        if follows_return and line == "\r\n":
            continue  # Windows line ends that were converted twice are one line end
        # If several files were joined with cat, any line may begin with a byte-order mark.
        yield content.lstrip(_BYTE_ORDER_MARK)
        number += 1
    if last := line.lstrip(_BYTE_ORDER_MARK).removesuffix(_DOS_END_OF_FILE):
        yield last


def check_line(line: str, number: int) -> None:
    """Raise ValueError if the line has a zero byte or bytes that are not UTF-8."""
    if "\0" in line:
        raise ValueError(
            f"line {number} has a zero byte, as UTF-16 and binary files have; save it as UTF-8"
        )
    if undecoded := re.search("[\udc80-\udcff]", line):
        raise ValueError(
            f"line {number} is not UTF-8: its byte 0x{ord(undecoded[0]) & 0xFF:02X} may be from a "
            "code page such as Windows-1252; save it as UTF-8, or use iconv -f cp1252 -t utf-8"
        )


def lookalike_hint(character: str) -> str:
    """Return a hint for an error message if the character is not ASCII and is no letter or digit,
    else "". Word processors and web pages put such characters into a text, and they are often
    invisible or resemble ASCII."""
    if character.isascii() or character.isalnum():
        return ""
    name = unicodedata.name(character, "control character").lower()
    return (
        f"; that character is U+{ord(character):04X} ({name}): remove it, or type its plain ASCII "
        "form"
    )
