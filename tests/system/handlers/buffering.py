"""A handler that leaves its files to the end of the process. They are in the folder $ROWS.

The import writes the row "import" to each of them, and a request writes its text.
"""

import atexit
import csv
import ctypes
import gzip
import logging.handlers
import os
import tempfile
import threading
import time
import weakref
import zipfile
from pathlib import Path

from balancer import replace_worker, task

FOLDER = Path(os.environ["ROWS"])
libc = ctypes.CDLL(None)
libc.fopen.restype = ctypes.c_void_p


def append(name, rows):
    with (FOLDER / name).open("a") as file:
        file.writelines(rows)


class Collector:
    """Writes its rows when it is deleted."""

    def __init__(self, name):
        self.rows = []
        self._descriptor = os.open(FOLDER / name, os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    def __del__(self, write=os.write):
        write(self._descriptor, "".join(self.rows).encode())


class SlowEnd:
    """Holds up the last phase of the process while the file "hold" exists."""

    def __del__(self, hold=str(FOLDER / "hold"), os=os, sleep=time.sleep):
        if os.access(hold, os.F_OK):
            os.mkdir(f"{hold}.reached")
        while os.access(hold, os.F_OK):
            sleep(0.01)


text = (FOLDER / "text").open("a")
binary = (FOLDER / "binary").open("ab")
table = csv.writer((FOLDER / "csv").open("a"), lineterminator="\n")
stream = ctypes.c_void_p(libc.fopen(bytes(FOLDER / "stdio"), b"a"))
log = logging.getLogger("rows")
log.addHandler(logging.handlers.MemoryHandler(99, target=logging.FileHandler(FOLDER / "logging")))
# Not in text mode, which ends with two writes: those of two workers could be mixed.
compressed = gzip.open(FOLDER / "gzip", "ab")  # noqa: SIM115
at_exit = []


def add_exit_code():
    """Register an exit function, and return objects with finalizers."""
    imported = Collector("imported")
    imported.rows.append("import\n")
    atexit.register(append, "atexit", at_exit)
    return SlowEnd(), imported


IS_FORKED = "FORKED" in os.environ
"""Exit code at the import would rule out the template, so ``setup()`` adds it."""
finalized_at_exit = None if IS_FORKED else add_exit_code()


def close_at_exit(file):
    """Close a gzip or zip file at the end, unless this is a forked worker, which does that itself.

    Python does not reliably finish one: its garbage collector may close the file below it first.
    """
    if not IS_FORKED:
        atexit.register(file.close)


close_at_exit(compressed)


def write_buffered(row):
    text.write(f"{row}\n")
    binary.write(f"{row}\n".encode())
    table.writerow([row])
    libc.fputs(f"{row}\n".encode(), stream)
    log.warning(row)


write_buffered("import")


def append_after_main_thread(line):
    threading.main_thread().join()
    append("thread", [line])


class Rows:
    def setup(self):
        self.finalized_at_exit = add_exit_code() if IS_FORKED else None
        self.collector, self.in_cycle = Collector("__del__"), Collector("cycle")
        self.in_cycle.itself = self.in_cycle
        self.finalized = []
        weakref.finalize(self, append, "finalize", self.finalized)
        self.archive = zipfile.ZipFile(FOLDER / f"{os.getpid()}.zip", "w")
        close_at_exit(self.archive)
        self.temporary = [
            tempfile.TemporaryDirectory(prefix="temporary", dir=FOLDER),
            tempfile.NamedTemporaryFile(prefix="temporary", dir=FOLDER),  # noqa: SIM115
        ]
        kept.append(self)

    def __call__(self, row):
        line = f"{row}\n"
        write_buffered(row)
        compressed.write(line.encode())
        self.archive.writestr(row, "")
        for rows in (self.collector.rows, self.in_cycle.rows, at_exit, self.finalized):
            rows.append(line)
        threading.Thread(target=append_after_main_thread, args=[line]).start()
        if row == "replace":
            replace_worker("the test asks for it")
        return os.getpid()


kept = []


def note(row):
    if not kept:
        Rows().setup()
    return kept[0](row)


@task(try_timeout=600)
async def async_task(row):
    return note(row)


async def asgi(scope, receive, send):
    if scope["type"] == "http":
        note(scope["query_string"].decode())
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"noted"})


def wsgi(environ, start_response):
    start_response("200 OK", [])
    return [b"%d" % note(environ["QUERY_STRING"])]
