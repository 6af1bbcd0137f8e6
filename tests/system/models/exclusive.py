"""A handler that holds a lock."""

import fcntl
import os
from pathlib import Path

from tests.support.handlers.jobs import work


class Exclusive:
    """Stands for a model that fills its GPU: only one process of a slot can hold its lock."""

    def setup(self):
        folder = Path(os.environ["FOLDER"])
        if (folder / "broken").exists():
            raise RuntimeError("the new code is broken")
        descriptor = os.open(folder / os.environ["WORKER_NUMBER"], os.O_CREAT | os.O_WRONLY)
        try:
            fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            (folder / "taken").touch()
            raise
        self._has_asked_for_replacement = False

    def __call__(self, request):
        self._has_asked_for_replacement |= request.get("spoil", False)
        if self._has_asked_for_replacement:
            raise RuntimeError("spoilt")
        return work(request)
