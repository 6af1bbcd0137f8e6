"""The log lines that are not written yet, and the rule for which of them are dropped."""

from collections import defaultdict, deque
from itertools import chain, count

LINES_MAX = 10_000
OUTPUT_CHARACTERS_MAX = 4_000_000
LAST_LINES = 200
"""Lines of each process that a full buffer keeps. They hold the stack of a crash."""

_NumberedLine = tuple[int, str]


class LogBuffer:
    """Hold lines, and count those for which there is no room.

    The cluster's own lines and the output of processes have separate limits. So a worker that never
    stops printing cannot hide the death of another worker.
    """

    def __init__(self) -> None:
        self.dropped = 0
        self._numbers = count()
        self._own: list[_NumberedLine] = []
        self._output: list[_NumberedLine] = []
        self._output_characters = 0
        self._last_output: defaultdict[str, deque[_NumberedLine]] = defaultdict(deque)

    @property
    def is_empty(self) -> bool:
        return not (self._own or self._output)

    def add_own(self, line: str) -> None:
        """Add a line of the cluster itself. Drop it if there is no room."""
        if len(self._own) < LINES_MAX:
            self._own.append((next(self._numbers), line))
        else:
            self.dropped += 1

    def add_output(self, source: str, line: str) -> None:
        """Add a line that a process has printed. Drop an older one of it if there is no room."""
        numbered = next(self._numbers), line
        if len(self._output) < LINES_MAX and self._output_characters < OUTPUT_CHARACTERS_MAX:
            self._output.append(numbered)
            self._output_characters += len(line)
            return
        last = self._last_output[source]
        last.append(numbered)
        if len(last) > LAST_LINES:
            last.popleft()
            self.dropped += 1

    def text(self) -> str:
        """Return the kept lines in the order in which they were added."""
        kept = chain(self._own, self._output, *self._last_output.values())
        return "".join(line for _, line in sorted(kept))
