"""The journal of one running map: it looks up inputs, and stores the outcomes of their calls."""

import os
import sqlite3
import sys
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Any, NamedTuple

from balancer.maps.journal import database, run_lock
from balancer.maps.journal.comparison import Comparison
from balancer.maps.journal.database import Blocked, Explained, run_for, transaction
from balancer.maps.journal.digests import ValuePickler, digest_of
from balancer.maps.journal.fingerprint import Fingerprint
from balancer.maps.journal.input_files import Stamps, differing, paths_in, stamps_of, younger
from balancer.maps.journal.reader import Journal
from balancer.maps.journal.stored_runs import StoredRuns
from balancer.maps.journal.stored_values import (
    dump,
    dump_briefly,
    load,
    pickle_of,
    pickled_data,
    undump,
    unpickled,
)

WRITE_WAIT_S = 0.2
"""How long a write waits for a reader. It holds up the map's look-ups, and is soon tried again."""
LAST_WAIT_S = 60.0
SHARED_FILES_MAX = 100
"""The files of a setting that names more are not compared, because each call would look at all."""
COUNT_BYTES = 6
NOT_STORED = object()
_NOTE_WRITTEN_FILES = (
    "INSERT INTO written_files VALUES {} ON CONFLICT DO UPDATE SET sole_writer = NULL "
    "WHERE sole_writer != excluded.sole_writer AND stamp != excluded.stamp"
)


class Entry(NamedTuple):
    """An input as it was when its call was submitted. A generator may change it later."""

    key: bytes | None
    """The input's digest, and its number among the equal inputs of this run. So each of these has
    a result of its own, as it has without a journal. It is None if the input has no digest."""
    dumped: bytes
    original: tuple[Any, Any] | None
    """The arguments and the input, if the dump has only a text. A failure stores all of it."""
    paths: list[str]
    stamps: Stamps


class _Outcome(NamedTuple):
    key: bytes | None
    result: tuple[Any, ...] | None
    failure: tuple[Any, ...] | None
    written_files: list[tuple[Any, ...]]


class OpenJournal:
    """Any thread may call ``add_result`` and ``add_failure``, but only one at a time the other
    methods."""

    def __init__(self, journal: Journal, fingerprint: Fingerprint) -> None:
        """Open or create the file. Raise JournalError if the code has changed."""
        self.path = path = journal.path
        self.changed_files = 0
        """How many inputs run again because of their files."""
        self._fingerprint, self._comparison = fingerprint, Comparison(path, journal.ignore)
        self._outcomes: deque[_Outcome] = deque()
        self._definitions: list[Any] = []
        self._new_pickler = partial(ValuePickler, meet=self._definitions.append)
        self._stamps_of = _stamper_for(path)
        arguments = fingerprint.arguments.items()
        shared = (paths_in(one) for name, one in arguments if not self._comparison.ignores(name))
        self._shared_paths = [
            path for one in shared if len(one) <= SHARED_FILES_MAX for path in one
        ]
        self._has_named_an_output = False
        self._explained = Explained(path)
        with self._explained, ExitStack() as stack:
            database.create(path)
            self._database = stack.enter_context(closing(database.connect(path)))
            stack.enter_context(run_lock.locked(path))
            self._runs = StoredRuns(self._database, self._comparison, say)
            with transaction(self._database):
                version = database.prepare(self._database, path, fingerprint.name)
                self._ids = self._runs.begin(fingerprint, is_upgraded=version == 1)
                # No later outcome could replace the failure of an input without a key.
                self._database.execute("DELETE FROM failures WHERE key IS NULL")
                self._failed = {key for [key] in self._database.execute("SELECT key FROM failures")}
            self.is_new = version == 0
            # The counts are in a temporary file, so that memory does not grow with the inputs.
            self._seen = stack.enter_context(closing(sqlite3.connect("", check_same_thread=False)))
            self._seen.execute("CREATE TABLE seen (digest PRIMARY KEY, count) WITHOUT ROWID")
            self._resources = stack.pop_all()

    # --- looking up -------------------------------------------------------------------------------

    def look_up(self, arguments: tuple[Any, ...], given: Any) -> tuple[Entry | None, Any]:
        """Return None and an input's result, or else its entry and ``NOT_STORED``. ``given`` is the
        input as a reader of the journal gets it."""
        paths = [*self._shared_paths, *paths_in(given)]
        stamps = self._stamps_of(paths)
        with self._explained:
            key = self._key_of(arguments)
            result, is_complete = self._find(key, stamps)
        if is_complete:
            return None, result
        dumped, is_whole = dump_briefly(given)
        entry = Entry(key, dumped, None if is_whole else (arguments, given), paths, stamps)
        if result is NOT_STORED:
            return entry, result
        self.add_result(entry, result)
        return None, result

    def _key_of(self, arguments: tuple[Any, ...]) -> bytes | None:
        digest = digest_of(arguments, self._new_pickler)
        while self._definitions:
            if code := self._fingerprint.add_from_input(self._definitions.pop()):
                with transaction(self._database):
                    self._runs.add_code(code)
        if digest is None:
            return None
        count, execute = 1, self._seen.execute
        if not execute("INSERT OR IGNORE INTO seen VALUES (?, 1)", [digest]).rowcount:
            query = "UPDATE seen SET count = count + 1 WHERE digest = ? RETURNING count"
            [[count]] = execute(query, [digest])
        return digest + count.to_bytes(COUNT_BYTES)

    def _find(self, key: bytes | None, stamps: Stamps) -> tuple[Any, bool]:
        """Return a result or ``NOT_STORED``, and whether the file already shows it as this run's
        result, with its input and its stamps."""
        if key is None or self.is_new:  # No key occurs twice in a run, so save the query.
            return NOT_STORED, False
        changed: list[str] = []
        for id_ in self._ids:
            query = "SELECT result, stamps FROM results WHERE key = ?"
            for pickled, stored in self._database.execute(query, [key + id_]).fetchall():
                if not (changed := self._changed_files(stored, stamps)):
                    # If the result cannot be loaded, as when its class is gone, the input runs.
                    result = load(pickled, NOT_STORED)
                    is_shown = id_ == self._ids[0] and key not in self._failed
                    return result, result is not NOT_STORED and is_shown and type(stored) is bytes
        if changed:
            if not self.changed_files:
                say(self._comparison.about_files(changed))
            self.changed_files += 1
        return NOT_STORED, False

    def _changed_files(self, stored: bytes | int, now: Stamps) -> list[str]:
        """Return the files of an input that have changed since its call, and are compared."""
        if isinstance(stored, int):
            changed = younger(now, stored)
        else:
            changed = differing(unpickled(stored) if stored else {}, now)
        return [*filter(self._is_compared, changed)]

    def _is_compared(self, path: str) -> bool:
        if os.path.abspath(path) == self.path or self._comparison.ignores_file(path):
            return False
        query = "SELECT 1 FROM written_files WHERE path = ? AND sole_writer IS NULL"
        is_output = bool(self._database.execute(query, [os.fsencode(path)]).fetchall())
        if is_output and not self._has_named_an_output:
            self._has_named_an_output = True
            say(self._comparison.about_output(path))
        return not is_output

    # --- storing ----------------------------------------------------------------------------------

    def add_result(self, entry: Entry, result: Any) -> bool:
        """Keep a result for the next ``write``. Return False if it cannot be stored."""
        stamps = self._stamps_of(entry.paths)  # only now, because a call may change its own files
        row = None
        if entry.key and (pickled := pickle_of(result)):
            stored = pickled_data(stamps) if stamps else b""
            row = entry.key + self._ids[0], pickled, entry.dumped, stored
        self._outcomes.append(_Outcome(entry.key, row, None, _written_files(entry, stamps)))
        return row is not None

    def add_failure(self, entry: Entry, error: BaseException) -> None:
        """Keep a failure for the next ``write``."""
        dumped = entry.dumped
        if entry.original is None:
            dumped = dump(undump(dumped))
        elif entry.key is None or entry.key[:-COUNT_BYTES] == digest_of(entry.original[0]):
            dumped = dump(entry.original[1])
        written = _written_files(entry, self._stamps_of(entry.paths))
        self._outcomes.append(_Outcome(entry.key, None, (entry.key, dumped, dump(error)), written))

    def write(self) -> None:
        """Store what was added. While another program locks the file, that waits in memory."""
        with suppress(Blocked):
            self._write(self._database, WRITE_WAIT_S)

    def close(self) -> None:
        """Store what was added, and unlock the file."""
        with self._resources:
            try:
                self._write(self._database, database.BUSY_WAIT_S)
            except Blocked as error:
                say(f"{error} within {LAST_WAIT_S:g} s, or the latest results are not stored")
                self._write(self._database, LAST_WAIT_S)

    def write_after_close(self) -> None:
        """Store the results of calls that have outlasted their map."""
        with self._explained, closing(database.connect(self.path)) as connection:
            self._write(connection, database.BUSY_WAIT_S)

    def _write(self, connection: sqlite3.Connection, wait_s: float) -> None:
        if not self._outcomes:
            return
        with self._explained, transaction(connection, wait_s):
            outcomes = [self._outcomes.popleft() for _ in range(len(self._outcomes))]
            results = [one.result for one in outcomes if one.result]
            failures = [one.failure for one in outcomes if one.failure]
            cured = [(one.key,) for one in outcomes if not one.failure]
            written = [row for one in outcomes for row in one.written_files]
            run_for(connection, "INSERT OR REPLACE INTO results VALUES {}", results)
            run_for(connection, "INSERT OR REPLACE INTO failures VALUES {}", failures)
            run_for(connection, "DELETE FROM failures WHERE key IN (VALUES {})", cured)
            run_for(connection, _NOTE_WRITTEN_FILES, written)


def _stamper_for(journal: str) -> Callable[[list[str]], Stamps]:
    directory = os.getcwd()
    way = os.path.relpath(directory, os.path.realpath(os.path.dirname(journal)))
    return partial(stamps_of, directory=directory, way=way)


def _written_files(entry: Entry, stamps: Stamps) -> list[tuple[Any, ...]]:
    """Return a row for each file that has changed during a call."""
    paths = differing(entry.stamps, stamps)
    return [(os.fsencode(path), entry.key or b"", ascii(stamps.get(path))) for path in paths]


def say(text: str) -> None:
    with suppress(OSError, ValueError):  # stderr may be closed, or have no reader
        print(text, file=sys.stderr)
