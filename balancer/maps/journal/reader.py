"""``Journal``: the public view of a journal's file."""

import os
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from typing import Any

from balancer.maps.journal.database import (
    INPUT_KEY,
    SETTINGS_ID,
    Explained,
    JournalError,
    connect,
    format_of,
)
from balancer.maps.journal.stored_values import undump, unpickled

BYTES_AT_ONCE = 1_000_000
"""How much ``results`` reads before it unlocks the file, so that a slow loop blocks no write."""
_IS_CURRENT = (
    f"{SETTINGS_ID} = (SELECT id FROM settings ORDER BY rowid DESC LIMIT 1) "
    f"AND NOT EXISTS (SELECT 1 FROM failures WHERE failures.key = {INPUT_KEY})"
)
_RESULTS = {
    0: "(SELECT 0 AS number, NULL AS input, NULL AS result WHERE 0)",
    1: "(SELECT rowid AS number, NULL AS input, result FROM results)",
    2: f"(SELECT rowid AS number, input, result FROM results WHERE {_IS_CURRENT})",
}
"""The results of the latest settings, in a file of each format."""


class Journal:
    """The file of ``map(journal=…)``. You can read it while the map runs, and ``len`` gives the
    number of its results. It holds pickles, so open only your own."""

    def __init__(self, path: str | os.PathLike[str], *, ignore: Iterable[str] = ()) -> None:
        """If you pass this object as a map's ``journal``, it does not compare what ``ignore``
        lists: variables, functions or files, as its messages name them. ``*`` matches any text."""
        self.path = os.path.abspath(path)
        self.ignore = [ignore] if isinstance(ignore, str) else [*map(os.fspath, ignore)]

    def __fspath__(self) -> str:
        return self.path

    def __len__(self) -> int:
        with self._opened() as (database, version):
            [[count]] = database.execute(f"SELECT count(*) FROM {_RESULTS[version]}")
        return int(count)

    def results(self) -> Iterator[tuple[Any, Any]]:
        """Yield each input that has succeeded with the latest run's settings, and its result.

        Nothing is compared, so a result may be stale. An input above 10 kB is only a short text.
        One that 0.69.0 has stored is None, until a ``map`` has reused its result.
        """
        number = 0
        while rows := self._results_after(number):
            number = rows[-1][0]
            for _, dumped, pickled in rows:
                given = undump(dumped) if dumped else None
                try:
                    result = unpickled(pickled)
                except Exception as error:  # Unpickling runs the user's code.
                    raise JournalError(
                        f"cannot load the result of {given!r} from the journal {self.path} "
                        f"({error}): read it in a program that can import the result's class"
                    ) from error
                yield given, result

    def failures(self) -> list[tuple[Any, BaseException]]:
        """Return each input whose latest call has failed, with its exception, oldest first."""
        with self._opened() as (database, version):
            query = "SELECT input, error FROM failures ORDER BY rowid"
            rows = database.execute(query).fetchall() if version else []
        return [(undump(given), undump(error, RuntimeError)) for given, error in rows]

    def keep(self) -> None:
        """Let the next ``map`` use the stored results, although the code has changed."""
        with self._opened("BEGIN EXCLUSIVE") as (database, version):
            if version >= 2:
                database.execute("DELETE FROM code")

    def _results_after(self, number: int) -> list[Any]:
        rows, size_bytes = [], 0
        with self._opened() as (database, version):
            query = f"SELECT * FROM {_RESULTS[version]} WHERE number > ? ORDER BY number"
            with closing(database.execute(query, [number])) as found:
                for row in found:
                    rows.append(row)
                    size_bytes += len(row[1] or b"") + len(row[2])
                    if size_bytes > BYTES_AT_ONCE:
                        break
        return rows

    @contextmanager
    def _opened(self, begin: str = "BEGIN") -> Iterator[tuple[sqlite3.Connection, int]]:
        """Yield the file within a transaction, and its format."""
        with Explained(self.path), closing(connect(self.path)) as database, database:
            database.execute(begin)
            yield database, format_of(database, self.path)
