"""Read the lines of a text file in UTF-8, UTF-16 or UTF-32, with any kind of line ends."""

import codecs
import re
from collections.abc import Iterable, Iterator

_LINE_END = re.compile(r"\r\r\n|\r\n|\r|\n")
_BYTE_ORDER_MARK = "\ufeff"
_DOS_END_OF_FILE = "\x1a"
_BYTES_TO_DETECT = 4
LINE_CHARACTERS_MAX = 128 << 20


def read_lines(chunks: Iterable[bytes], encoding: str = "utf-8") -> Iterator[str]:
    """Decode chunks of bytes, and yield each line without its line end as soon as it is complete.
    Bytes that are not UTF-8 raise no error here, so the caller must pass each line to
    ``check_line``.

    ``encoding`` applies unless the first bytes show another encoding. Raise ValueError if UTF-16 or
    UTF-32 text is damaged. Also raise it if a line is too long, because an endless input without a
    line end would fill the memory.
    """
    unfinished: list[str] = []
    follows_return = False
    number = 1
    characters = 0
    for text in filter(None, _decode(iter(chunks), encoding)):
        text = text.removeprefix("\n") if follows_return else text
        # A very long line arrives in many chunks without a line end. For such a chunk, the two
        # tests with `in` are hundreds of times as fast as the regular expression.
        *ends, rest = _LINE_END.split(text) if "\n" in text or "\r" in text else [text]
        follows_return = text.endswith("\r")
        for end in ends:
            # If several files were joined with cat, a byte-order mark may stand at the start of any
            # line.
            yield "".join([*unfinished, end]).lstrip(_BYTE_ORDER_MARK)
            unfinished.clear()
        unfinished.append(rest)
        number, characters = number + len(ends), len(rest) + (0 if ends else characters)
        if characters > LINE_CHARACTERS_MAX:
            raise ValueError(
                f"line {number} is longer than {LINE_CHARACTERS_MAX >> 20}MiB; write one request "
                "on each line, or send so large a request with balancer.Client"
            )
    if last := "".join(unfinished).lstrip(_BYTE_ORDER_MARK).removesuffix(_DOS_END_OF_FILE):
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
    import unicodedata

    if character.isascii() or character.isalnum():
        return ""
    name = unicodedata.name(character, "control character").lower()
    return (
        f"; that character is U+{ord(character):04X} ({name}): remove it, or type its plain ASCII "
        "form"
    )


def _decode(chunks: Iterator[bytes], encoding: str) -> Iterator[str]:
    import json  # Imported only here, so that a cluster without a configuration file starts sooner.

    start = b""
    for chunk in chunks:
        start += chunk
        # Detecting the encoding takes four bytes. But a program that writes to our pipe may send a
        # shorter line and then wait for the answer, so a complete line must be enough, too.
        if len(start) >= _BYTES_TO_DETECT or (start.strip() and start.endswith((b"\n", b"\r"))):
            break
    if (detected := json.detect_encoding(start)) != "utf-8":
        encoding = detected
    elif encoding == "ascii":
        # ASCII comes from the C locale, as under cron. The text is more likely to be UTF-8.
        encoding = "utf-8"
    is_wide = encoding.startswith(("utf-16", "utf-32"))
    decoder = codecs.getincrementaldecoder(encoding)("strict" if is_wide else "surrogateescape")
    try:
        yield decoder.decode(start)
        yield from map(decoder.decode, chunks)
        yield decoder.decode(b"", final=True)
    except UnicodeError as error:
        raise ValueError(
            f"the text begins as {encoding.upper()}, but is cut off or continues in another "
            "encoding; save it as UTF-8"
        ) from error
