"""The journal's SQLite file: its tables, the upgrade of older formats, and its errors.

- ``function`` has the name of the one function that the journal belongs to.
- ``results`` has a row for each input and set of settings. Its key is the input's key, followed by
  the id of the settings. A row of format 1 has no input, and in place of its files' stamps the time
  at which the old journal was last written.
- ``failures`` has a row for each input whose latest call has failed.
- ``code`` has the digest of each part of the code.
- ``settings`` has the digests of each set of settings, and the latest run's in its last row. For
  results of format 1 the digests are NULL, and the id is the digest of the bound function.
- ``written_files`` has the files that have changed during a call. Once two inputs' calls have left
  one with different stamps, it is an output, such as a log, and has no ``sole_writer``.

The file is locked only for each statement or write. It is not in write-ahead mode, which fails on
network file systems.
"""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import batched, chain
from pathlib import Path
from typing import Any

APPLICATION_ID = int.from_bytes(b"fcjn")
FORMAT = 2
"""The file's ``user_version``. The format includes the digests, so raise it when they change."""
BUSY_WAIT_S = 10.0
"""How long a statement waits for another program's lock."""
ROWS_AT_ONCE = 250
"""How many rows one statement writes. Each statement releases the GIL, and may wait 5 ms for it."""
INPUT_KEY = "substr(results.key, 1, 22)"
SETTINGS_ID = "substr(results.key, 23)"
_FORMAT_1 = (
    f"PRAGMA application_id = {APPLICATION_ID}",
    "CREATE TABLE function (name TEXT NOT NULL)",
    "CREATE TABLE results (key BLOB PRIMARY KEY, result BLOB NOT NULL)",
    "CREATE TABLE failures (key BLOB UNIQUE, input BLOB NOT NULL, error BLOB NOT NULL)",
)
_FORMAT_2 = (
    "ALTER TABLE results ADD COLUMN input BLOB",
    "ALTER TABLE results ADD COLUMN stamps BLOB DEFAULT {written_at_ns}",
    "CREATE TABLE code (name TEXT PRIMARY KEY, digest TEXT NOT NULL)",
    "CREATE TABLE settings (id BLOB PRIMARY KEY, digests TEXT)",
    "CREATE TABLE written_files (path BLOB PRIMARY KEY, sole_writer BLOB, stamp TEXT)",
    f"INSERT INTO settings SELECT DISTINCT {SETTINGS_ID}, NULL FROM results",
    "PRAGMA user_version = 2",
)


class JournalError(OSError):
    """A journal cannot be used. The message says why."""


class Blocked(JournalError):
    """Another program has locked the file."""


def create(path: str) -> None:
    """Create an empty file that only its owner can read, unless there is a file."""
    # Close no descriptor of an existing file, because that would release this process's locks.
    with suppress(FileExistsError):
        os.close(os.open(path, os.O_CREAT | os.O_EXCL, 0o600))
    if os.path.isfile(path) and os.path.getsize(path) == 0:
        os.chmod(path, 0o600)  # before SQLite copies the mode to its rollback file


def connect(path: str) -> sqlite3.Connection:
    if not os.path.exists(path):
        raise JournalError(f"there is no journal {path}")
    if not os.path.isfile(path):
        raise JournalError(f"{path} is no journal, nor a regular file: name another file")
    uri = f"{Path(path).as_uri()}?mode=rw"
    return sqlite3.connect(
        uri, timeout=BUSY_WAIT_S, isolation_level=None, check_same_thread=False, uri=True
    )


def format_of(database: sqlite3.Connection, path: str) -> int:
    """Return the format of a journal, or 0 for an empty file. Raise JournalError for any other
    file. Call it within a transaction, so that nobody fills the file meanwhile."""
    [[application]] = database.execute("PRAGMA application_id")
    [[version]] = database.execute("PRAGMA user_version")
    if os.path.getsize(path) == 0:
        return 0
    if application != APPLICATION_ID:
        raise JournalError(f"{path} is no journal: name another file")
    if version > FORMAT:
        raise JournalError(
            f"the journal {path} has format {version}, and this version of failover-cluster reads "
            f"only formats up to {FORMAT}: upgrade failover-cluster"
        )
    return int(version)


def prepare(database: sqlite3.Connection, path: str, name: str) -> int:
    """Create or upgrade the tables for the function ``name``. Return the format before that."""
    written_at_ns = os.stat(path).st_mtime_ns
    if not (version := format_of(database, path)):
        for statement in _FORMAT_1:
            database.execute(statement)
        database.execute("INSERT INTO function VALUES (?)", [name])
    [[stored_name]] = database.execute("SELECT name FROM function")
    if stored_name != name:
        raise JournalError(
            f"{path} is the journal of {stored_name}, not of {name}: name another file, or delete "
            "this one"
        )
    if version < 2:
        for statement in _FORMAT_2:
            database.execute(statement.format(written_at_ns=written_at_ns))
    return version


@contextmanager
def transaction(database: sqlite3.Connection, wait_s: float = BUSY_WAIT_S) -> Iterator[None]:
    """Lock the file for a write, and store all of the block's changes or none."""
    database.execute(f"PRAGMA busy_timeout = {int(wait_s * 1000)}")
    try:
        with database:
            database.execute("BEGIN EXCLUSIVE")
            yield
    finally:
        database.execute(f"PRAGMA busy_timeout = {int(BUSY_WAIT_S * 1000)}")


def run_for(database: sqlite3.Connection, statement: str, rows: list[Any]) -> None:
    """Run a statement whose ``{}`` stands for a list of rows."""
    for part in batched(rows, ROWS_AT_ONCE, strict=False):
        places = ", ".join([f"({', '.join('?' * len(part[0]))})"] * len(part))
        database.execute(statement.format(places), [*chain(*part)])


class Explained:
    """A context that raises the errors of SQLite and of the file system as JournalError. It is a
    class, because a generator would slow down each look-up."""

    def __init__(self, path: str) -> None:
        self._path = path

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, sqlite3.Error | OSError) and not isinstance(error, JournalError):
            raise _explanation(error, self._path) from error


def _explanation(error: Exception, path: str) -> JournalError:
    match getattr(error, "sqlite_errorname", ""):
        case "SQLITE_BUSY":
            text = f"another program, such as a viewer, has locked the journal {path}: close it"
            return Blocked(text)
        case "SQLITE_NOTADB":
            text = f"{path} is no journal: name another file"
        case "SQLITE_FULL":
            text = f"the disk is full, so the journal {path} cannot grow: free some space"
        case "SQLITE_READONLY_DBMOVED":
            text = f"the journal {path} was deleted or moved while its map ran"
        case _:
            text = f"cannot use the journal {path}: {getattr(error, 'strerror', error)}"
    return JournalError(text)
