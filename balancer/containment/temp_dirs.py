"""Name and remove the directories of ``current().temp_dir``.

All those of one worker process begin with the same random prefix. So its supervisor finds what a
crash has left, and nothing exists until a handler asks for it.
"""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress

_VARIABLES = ("TMPDIR", "TEMP", "TMP")
_USUAL_PARENTS = ("/tmp", "/var/tmp")


def new_prefix(environment: Mapping[str, str]) -> str:
    """Return a new beginning for paths, in the temporary directory of this environment."""
    parents = [*(environment.get(name, "") for name in _VARIABLES), *_USUAL_PARENTS]
    usable = (one for one in parents if os.path.isdir(one) and os.access(one, os.W_OK | os.X_OK))
    parent = os.path.abspath(next(usable, _USUAL_PARENTS[0]))
    return os.path.join(parent, f"failover-{os.urandom(6).hex()}-")


def is_prefix(text: str) -> bool:
    """Return True for a whole prefix. A part of one would also match the directories of others."""
    return re.search(r"/failover-[0-9a-f]{12}-\Z", text) is not None


def remove_in_steps(prefix: str) -> Iterator[None]:
    """Remove every directory whose path begins with the prefix. Yield after each file, so that the
    caller can pause: 100,000 files take seconds."""
    parent, beginning = os.path.split(prefix)
    with suppress(OSError):
        for name in os.listdir(parent):
            if name.startswith(beginning) and os.path.isdir(path := os.path.join(parent, name)):
                yield from _empty_in_steps(path)
                remove_tree(path)


def _empty_in_steps(path: str) -> Iterator[None]:
    """Remove the content of a directory, as far as its permissions allow. Follow no link."""
    with suppress(OSError, RecursionError):
        for _, folders, files, descriptor in os.fwalk(path, topdown=False):
            for remove, names in ((os.unlink, files), (os.rmdir, folders)):
                for name in names:
                    with suppress(OSError):
                        remove(name, dir_fd=descriptor)
                    yield


def remove_tree(path: str) -> None:
    """Remove a directory with its content, as far as that is possible. Follow no symbolic link."""
    import shutil  # Slow to import, and most workers never need it.

    with suppress(RecursionError):  # an archive may unpack to any depth
        shutil.rmtree(path, ignore_errors=True)
        if os.path.lexists(path):
            _allow_writing(path)
            shutil.rmtree(path, ignore_errors=True)


def _allow_writing(path: str) -> None:
    """Make our directories in a tree writable. An archive may unpack to read-only ones."""
    with suppress(OSError):
        if os.path.isdir(path) and not os.path.islink(path) and os.stat(path).st_uid == os.getuid():
            os.chmod(path, 0o700)
            for name in os.listdir(path):
                _allow_writing(os.path.join(path, name))
