"""Check a map's fingerprint against the earlier runs in a journal, and record it there."""

import json
import os
import sqlite3
from collections.abc import Callable

from balancer.maps.journal.comparison import Comparison
from balancer.maps.journal.database import SETTINGS_ID, JournalError, run_for
from balancer.maps.journal.digests import digest_of
from balancer.maps.journal.fingerprint import Digests, Fingerprint

_RESULTS = f"results WHERE {SETTINGS_ID} IN (SELECT id FROM settings)"


class StoredRuns:
    """The tables ``code`` and ``settings``. Use the methods within a transaction."""

    def __init__(
        self, database: sqlite3.Connection, comparison: Comparison, say: Callable[[str], None]
    ) -> None:
        self._database, self._comparison, self._say = database, comparison, say

    def begin(self, fingerprint: Fingerprint, is_upgraded: bool) -> list[bytes]:
        """Record a run, and return the ids of the settings whose results it may use. It stores
        its results under the first. There are several if ``ignore`` hides their differences."""
        if self.add_code(fingerprint.code):
            # There is no result yet. But a call of the old code may still end, and store one.
            self._database.execute("DELETE FROM settings")
        ids = self._ids_for(fingerprint, is_upgraded) or [os.urandom(16)]
        row = ids[0], json.dumps(fingerprint.settings)
        self._database.execute("DELETE FROM settings WHERE id = ?", [ids[0]])
        self._database.execute("INSERT INTO settings VALUES (?, ?)", row)
        return ids

    def add_code(self, code: Digests) -> bool:
        """Record code, and return whether it has changed. Raise JournalError instead if the journal
        has results of the earlier code."""
        stored = dict(self._database.execute("SELECT name, digest FROM code"))
        if (changed := self._comparison.changed(stored, code)) and self._has_results():
            [[count]] = self._database.execute(f"SELECT count(*) FROM {_RESULTS}")
            raise JournalError(self._comparison.about_code(changed, count))
        rows = [*(code.items() - stored.items())]
        run_for(self._database, "INSERT OR REPLACE INTO code VALUES {}", rows)
        return bool(changed)

    def _ids_for(self, fingerprint: Fingerprint, is_upgraded: bool) -> list[bytes]:
        rows = dict(self._database.execute("SELECT id, digests FROM settings ORDER BY rowid DESC"))
        changes = {
            id_: self._comparison.changed(json.loads(digests), fingerprint.settings)
            for id_, digests in rows.items()
            if digests is not None
        }
        ids = [id_ for id_, changed in changes.items() if not changed]
        if not ids and None in rows.values():
            id_of_format_1 = digest_of(fingerprint.function)
            ids = [id_ for id_ in rows.keys() - changes.keys() if id_ == id_of_format_1]
        if is_upgraded and rows:
            self._say(self._comparison.about_format_1(is_same_function=bool(ids)))
        elif not ids and changes and self._has_results():
            self._say(self._comparison.about_settings(min(changes.values(), key=len)))
        return ids

    def _has_results(self) -> bool:
        return bool(self._database.execute(f"SELECT 1 FROM {_RESULTS} LIMIT 1").fetchall())
