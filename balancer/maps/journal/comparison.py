"""Compare a run with what its journal has stored, and word what has changed."""

import re
import shlex
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase

from balancer.system.text.number_format import plural
from balancer.system.text.run_and_install_commands import TO_TYPE

NAMES_MAX = 10
"""How many changed names a message shows."""


class Comparison:
    """The comparisons for the journal at ``path``, without the names that ``ignore`` matches."""

    def __init__(self, path: str, ignore: Sequence[str]) -> None:
        self._path, self._ignore = path, ignore

    def ignores_file(self, path: str) -> bool:
        return any(path == one or fnmatchcase(path, one) for one in self._ignore)

    def ignores(self, name: str) -> bool:
        """Return True if ``ignore`` has a name, with or without its module and its brackets."""
        parts = name.split(".")
        forms = [".".join(parts[at:]) for at in range(len(parts))]
        return any(map(self.ignores_file, forms + [re.split(r"[(\[]", one)[0] for one in forms]))

    def changed(self, then: Mapping[str, str], now: Mapping[str, str]) -> list[str]:
        """Return the names that both runs have, with other digests. A new name needs no check,
        because only changed code can use it."""
        names = (name for name, digest in now.items() if then.get(name, digest) != digest)
        return [name for name in names if not self.ignores(name)]

    def about_code(self, names: list[str], results: int) -> str:
        return (
            f"{_subject(names)} changed since the journal {self._path} got its "
            f"{plural(results, 'result')}. If the results are still right, keep them: "
            f"{TO_TYPE} journal {shlex.quote(self._path)} --keep. If not, delete the file. "
            f"If such a change never matters, {self._how_to_ignore(names)}"
        )

    def about_settings(self, names: list[str]) -> str:
        return (
            f"{_subject(names)} changed, so all inputs run anew; the journal {self._path} keeps "
            f"the earlier results. If such a change never matters, {self._how_to_ignore(names)}"
        )

    def about_files(self, paths: list[str]) -> str:
        return (
            f"{_subject(paths)} changed, so each input with a changed file runs again. If such a "
            f"change never matters, {self._how_to_ignore(paths)}"
        )

    def about_output(self, path: str) -> str:
        return (
            f"{path} has changed during several calls, so it counts as their output, and is not "
            f"compared. If the calls read it, delete the journal {self._path}"
        )

    def about_format_1(self, is_same_function: bool) -> str:
        if is_same_function:
            then = "so its results count as those of the present code"
        else:
            then = "and none of its results is for this function's arguments, so all inputs run"
        return f"the journal {self._path} is from a release that stored no code, {then}"

    def _how_to_ignore(self, names: list[str]) -> str:
        ignore = [*self._ignore, *names]
        return f"pass journal=Journal(path, ignore={ignore}), or --ignore to the command map"


def _subject(names: list[str]) -> str:
    more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
    return f"{', '.join(names[:NAMES_MAX])}{more} {'has' if len(names) == 1 else 'have'}"
