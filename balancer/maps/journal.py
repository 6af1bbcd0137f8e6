"""A journal: the SQLite file in which a ``map`` keeps its results and its failures."""

import io
import os
import pickle
import pkgutil
import sqlite3
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from itertools import batched, chain
from typing import Any, NamedTuple

import balancer
from balancer.maps.digests import PROTOCOL, digest_of

APPLICATION_ID = int.from_bytes(b"fcjn")
FORMAT = 1
"""The file's ``user_version``. The format includes the digests, so raise it when they change."""
LOCK_WAIT_S = 1.0
"""How long to wait for a run that is just closing the file."""
ROWS_AT_ONCE = 250
"""How many rows one statement writes. Each statement releases the GIL, and may wait 5 ms for it."""
NOT_STORED = object()
_TABLES = (
    "CREATE TABLE function (name TEXT NOT NULL)",
    "CREATE TABLE results (key BLOB PRIMARY KEY, result BLOB NOT NULL)",
    "CREATE TABLE failures (key BLOB UNIQUE, input BLOB NOT NULL, error BLOB NOT NULL)",
)


class JournalError(OSError):
    """A journal cannot be used. The message says why."""


class Journal:
    """The file that ``map(journal=…)`` has written. It holds pickles, so open only your own."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self.path = os.path.abspath(path)

    def failures(self) -> list[tuple[Any, BaseException]]:
        """Return each input whose latest call has failed, with its exception, oldest first.

        Raises ``JournalError`` if the file is no journal, or a ``map`` has it open.
        """
        if not os.path.exists(self.path):
            raise JournalError(f"there is no journal {self.path}")
        with _explained(self.path), closing(_connect(self.path, LOCK_WAIT_S)) as database:
            if _function_in(database, self.path) is None:
                return []
            rows = database.execute("SELECT input, error FROM failures ORDER BY rowid").fetchall()
        return [(_undump(given, str), _undump(error, RuntimeError)) for given, error in rows]


class OpenJournal:
    """A journal that one run has locked. Any thread may call ``add_result`` and ``add_failure``,
    but only one at a time the other methods.

    An input's *key* is its digest, and its number among the equal inputs of this run. So each of
    these has a result of its own, as it has without a journal.
    """

    def __init__(self, path: str, name: str, bound: bytes, wait_s: float = LOCK_WAIT_S) -> None:
        """Open or create the journal of the function ``name``. ``bound`` is the digest of what all
        calls get besides their input, such as the arguments of a ``partial``."""
        self._path, self._bound = path, bound
        self._outcomes: deque[_Outcome] = deque()
        with _explained(path):
            # Close no descriptor of an existing file, because that would release this process's
            # locks on it.
            with suppress(FileExistsError):
                os.close(os.open(path, os.O_CREAT | os.O_EXCL, 0o600))
            if os.path.isfile(path) and os.path.getsize(path) == 0:
                os.chmod(path, 0o600)  # before SQLite copies the mode to its rollback file
            self._database = _connect(path, wait_s)
            try:
                self.is_new = self._begin(name)
            except BaseException:
                self._database.close()
                raise

    def _begin(self, name: str) -> bool:
        """Check or create the tables. Return True if they were created."""
        stored_name = _function_in(self._database, self._path)
        if stored_name is None:
            self._database.execute(f"PRAGMA application_id = {APPLICATION_ID}")
            self._database.execute(f"PRAGMA user_version = {FORMAT}")
            for table in _TABLES:
                self._database.execute(table)
            self._database.execute("INSERT INTO function VALUES (?)", [name])
        elif stored_name != name:
            raise JournalError(
                f"{self._path} is the journal of {stored_name}, not of {name}: name another file, "
                "or delete this one"
            )
        # The counts are a table, so that memory does not grow with the number of inputs.
        self._database.execute("CREATE TEMP TABLE seen (digest PRIMARY KEY, count) WITHOUT ROWID")
        self._commit()
        return stored_name is None

    def forget_unrecognised(self) -> None:
        """Delete the failures of inputs without a key, which no later outcome could replace."""
        with _explained(self._path):
            self._database.execute("DELETE FROM failures WHERE key IS NULL")

    def look_up(self, arguments: tuple[Any, ...]) -> tuple[bytes | None, Any]:
        """Return an input's key, or None if it has none, and its result or ``NOT_STORED``."""
        try:
            digest = digest_of(arguments)
        except Exception:  # Pickling runs the user's code, which may raise anything.
            return None, NOT_STORED
        execute = self._database.execute
        with _explained(self._path):
            count = 1
            if not execute("INSERT OR IGNORE INTO seen VALUES (?, 1)", [digest]).rowcount:
                execute("UPDATE seen SET count = count + 1 WHERE digest = ?", [digest])
                [[count]] = execute("SELECT count FROM seen WHERE digest = ?", [digest])
            key = digest + count.to_bytes(6)
            if self.is_new:  # no key occurs twice in a run, so save the query
                return key, NOT_STORED
            rows = execute("SELECT result FROM results WHERE key = ?", [key + self._bound])
            row = rows.fetchone()
        # If the result cannot be loaded, for example because its class is gone, run the input.
        return key, NOT_STORED if row is None else _load(row[0], NOT_STORED)

    def add_result(self, key: bytes | None, result: Any) -> bool:
        """Keep a result for the next ``write``. Return False if it cannot be stored."""
        pickled = _pickle_of(result) if key else b""
        self._outcomes.append(_Outcome(key, pickled))
        return bool(pickled)

    def add_failure(self, key: bytes | None, given: Callable[[], Any], error: Any) -> None:
        """Keep a failure for the next ``write``. ``given`` is the ``snapshot_of`` the input."""
        self._outcomes.append(_Outcome(key, _dump(error), _dump(given())))

    def write(self) -> None:
        """Store what was added."""
        if not self._outcomes:
            return
        outcomes = [self._outcomes.popleft() for _ in range(len(self._outcomes))]
        succeeded = [(key, result) for key, result, given in outcomes if key and not given]
        results = [(key + self._bound, result) for key, result in succeeded if result]
        failures = [(key, given, error) for key, error, given in outcomes if given]
        cured = [(key,) for key, _ in succeeded]
        with _explained(self._path):
            self._run_for("INSERT OR REPLACE INTO results VALUES {}", results)
            self._run_for("INSERT OR REPLACE INTO failures VALUES {}", failures)
            self._run_for("DELETE FROM failures WHERE key IN (VALUES {})", cured)
            self._commit()

    def close(self) -> None:
        """Store what was added, and unlock the file."""
        with closing(self._database), _explained(self._path):
            self.write()
            self._database.commit()

    def _run_for(self, statement: str, rows: list[Any]) -> None:
        for part in batched(rows, ROWS_AT_ONCE, strict=False):
            places = ", ".join([f"({', '.join('?' * len(part[0]))})"] * len(part))
            self._database.execute(statement.format(places), [*chain(*part)])

    def _commit(self) -> None:
        self._database.commit()
        self._database.execute("BEGIN")


class _Outcome(NamedTuple):
    key: bytes | None
    pickled: bytes
    """The error, or the result, which is empty if it cannot be pickled."""
    failed_input: bytes = b""


def _connect(path: str, wait_s: float) -> sqlite3.Connection:
    if not os.path.isfile(path):
        raise JournalError(f"{path} is no journal, nor a regular file: name another file")
    database = sqlite3.connect(path, timeout=wait_s, isolation_level=None, check_same_thread=False)
    try:
        database.execute("PRAGMA locking_mode = EXCLUSIVE")  # keeps the lock after a commit
        database.execute("BEGIN EXCLUSIVE")
    except BaseException:
        database.close()
        raise
    return database


def _function_in(database: sqlite3.Connection, path: str) -> str | None:
    """Return the name of a journal's function, or None if the file is empty. Raise JournalError if
    it is something else."""
    if os.path.getsize(path) == 0:
        return None
    [[application]] = database.execute("PRAGMA application_id")
    [[version]] = database.execute("PRAGMA user_version")
    if application != APPLICATION_ID:
        raise JournalError(f"{path} is no journal: name another file")
    if version > FORMAT:
        raise JournalError(
            f"the journal {path} has format {version}, and this version of failover-cluster reads "
            f"only format {FORMAT}: upgrade failover-cluster"
        )
    [[name]] = database.execute("SELECT name FROM function")
    return str(name)


@contextmanager
def _explained(path: str) -> Iterator[None]:
    """Raise the errors of SQLite and of the file system as JournalError."""
    try:
        yield
    except JournalError:
        raise
    except (sqlite3.Error, OSError, OverflowError) as error:
        match getattr(error, "sqlite_errorname", ""):
            case "SQLITE_BUSY":
                text = f"another run has the journal {path} open: wait for its end, or stop it"
            case "SQLITE_NOTADB":
                text = f"{path} is no journal: name another file"
            case "SQLITE_FULL":
                text = f"the disk is full, so the journal {path} cannot grow: free some space"
            case _:
                text = f"cannot use the journal {path}: {getattr(error, 'strerror', error)}"
        raise JournalError(text) from error


class _PublicNames(pickle.Pickler):
    """Pickles this package's classes by their public names, which later releases keep."""

    def reducer_override(self, value: Any) -> Any:
        name = value.__name__ if isinstance(value, type) else ""
        if name in balancer.__all__ and getattr(balancer, name) is value:
            return pkgutil.resolve_name, (f"balancer:{name}",)
        return NotImplemented


def snapshot_of(given: Any) -> Callable[[], Any]:
    """Return a function that returns an input as it is now. A generator may change it later."""
    try:
        pickled = pickle.dumps(given, PROTOCOL)
    except Exception:  # Pickling runs the user's code, which may raise anything.
        return lambda: given
    return lambda: _load(pickled, "an input that cannot be unpickled")


def _pickle_of(value: Any) -> bytes:
    """Return the pickle of a value, or no bytes if it has none."""
    try:
        _PublicNames(file := io.BytesIO(), PROTOCOL).dump(value)
    except Exception:  # Pickling runs the user's code, which may raise anything.
        return b""
    return file.getvalue()


def _dump(value: Any) -> bytes:
    """Return the pickle of an input or error, with its text in case that cannot be loaded."""
    text = object.__repr__(value)
    with suppress(Exception):
        text = repr(value)[:1000]
    return pickle.dumps((text, _pickle_of(value)), PROTOCOL)


def _undump(dumped: bytes, from_text: Callable[[str], Any]) -> Any:
    text, pickled = pickle.loads(dumped)  # noqa: S301
    return _load(pickled, from_text(text))


def _load(pickled: bytes, default: Any) -> Any:
    try:
        return pickle.loads(pickled)  # noqa: S301
    except Exception:  # Unpickling runs the user's code, which may raise anything.
        return default
