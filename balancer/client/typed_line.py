"""The line that a user types at the demo's prompt, without I/O.

The demo prints log lines while the user types. It cannot use ``input()``, because readline has no
public way to redraw the typed line, with the cursor in its place, after a log line has been written
over it.
"""

import re
from unicodedata import east_asian_width

_KEY = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|O.|)|.", re.DOTALL)
"""One character, or the escape sequence of a key such as an arrow."""
_BACKSPACE, _ENTER = ("\x7f", "\b"), ("\n", "\r")
_CTRL_D, _CTRL_U, _CTRL_W = "\x04", "\x15", "\x17"


class TypedLine:
    """Turns keys into lines. Backspace, Ctrl-W and Ctrl-U delete; other special keys do nothing."""

    def __init__(self) -> None:
        self.text = ""
        """The line so far."""
        self._keys: list[str] = []

    def feed(self, typed: str) -> None:
        self._keys += _KEY.findall(typed)

    def take(self) -> str | None:
        """Return the next complete line, or None. Raise EOFError at Ctrl-D in an empty line."""
        while self._keys:
            key = self._keys.pop(0)
            if key in _ENTER:
                line, self.text = self.text, ""
                return line
            if key == _CTRL_D and not self.text:
                raise EOFError
            if key in _BACKSPACE:
                self.text = self.text[:-1]
            elif key == _CTRL_W:
                self.text = "".join(self.text.rstrip().rpartition(" ")[:2])
            elif key == _CTRL_U:
                self.text = ""
            elif key.isprintable():
                self.text += key
        return None

    def row(self, prompt: str, columns: int) -> str:
        """Return the prompt and as much of the line's end as fits into one row with the cursor."""
        shown = self.text[-columns:]
        while shown and width_of(prompt + shown) >= columns:
            shown = shown[1:]
        return prompt + shown


def width_of(text: str) -> int:
    """Return the most columns that a terminal uses for the text."""
    return sum(2 if east_asian_width(character) in "WF" else 1 for character in text)
