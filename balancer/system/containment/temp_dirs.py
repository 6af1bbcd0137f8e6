"""Name and remove the temporary directories that handlers get from ``current().temp_dir``.

The paths of all temporary directories of one worker process begin with the same random prefix. The
process that supervises the worker knows the prefix, so it can find the directories after a crash,
and no directory has to be created until a handler asks for one. The worker's *notes* of its
blocks of shared memory have that prefix, too (``worker/shared_blocks.py``).
"""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress

BLOCKS = "/dev/shm/"
BLOCK_NOTE = "shm-"
"""A note's path is the prefix, this text and the block's name. The note is a symbolic link whose
text is the block's inode, because another process may free the block and use its name again."""
_VARIABLES = ("TMPDIR", "TEMP", "TMP")
_USUAL_PARENTS = ("/tmp", "/var/tmp")


def usable_parent(environment: Mapping[str, str]) -> str:
    """Return the temporary directory that this environment names. If it names none that is usable
    now, return /tmp or /var/tmp."""
    parents = [*(environment.get(name, "") for name in _VARIABLES), *_USUAL_PARENTS]
    usable = (one for one in parents if os.path.isdir(one) and os.access(one, os.W_OK | os.X_OK))
    return os.path.abspath(next(usable, _USUAL_PARENTS[0]))


def new_prefix(environment: Mapping[str, str]) -> str:
    """Return a new random path prefix inside the ``usable_parent`` of this environment."""
    return os.path.join(usable_parent(environment), f"failover-{os.urandom(6).hex()}-")


def make_directory(prefix: str) -> str:
    """Make a directory with this prefix. If the prefix's parent has been removed, make it in /tmp
    or /var/tmp, where ``remove_in_steps`` also looks."""
    import tempfile  # tempfile is slow to import, and most workers never need it

    parent, beginning = os.path.split(prefix)
    return tempfile.mkdtemp(prefix=beginning, dir=usable_parent({"TMPDIR": parent}))


def is_prefix(text: str) -> bool:
    """Return True if the text is a complete prefix from ``new_prefix``. A prefix that is cut off
    would also match the directories of other workers."""
    return re.search(r"/failover-[0-9a-f]{12}-\Z", text) is not None


def remove_in_steps(prefix: str) -> Iterator[None]:
    """Remove every directory that was made with the prefix, and free every noted block. Yield after
    each file, so that the caller can pause: 100,000 files take seconds."""
    preferred, beginning = os.path.split(prefix)
    for parent in dict.fromkeys((preferred, usable_parent({}))):
        yield from _remove_from(parent, beginning)


def _remove_from(parent: str, beginning: str) -> Iterator[None]:
    with suppress(OSError):
        for name in os.listdir(parent):
            if name.startswith(start := beginning + BLOCK_NOTE):
                _free_block(BLOCKS + name.removeprefix(start), os.path.join(parent, name))
                yield
            elif name.startswith(beginning) and os.path.isdir(path := os.path.join(parent, name)):
                yield from _empty_in_steps(path)
                remove_tree(path)


def _free_block(block: str, note: str) -> None:
    with suppress(OSError):
        # Any user can write a note into /tmp.
        if os.lstat(note).st_uid == os.geteuid() and os.readlink(note) == str(
            os.stat(block).st_ino
        ):
            os.unlink(block)
    with suppress(OSError):
        os.unlink(note)


def _empty_in_steps(path: str) -> Iterator[None]:
    """Remove the content of a directory, as far as its permissions allow. Follow no link."""
    with suppress(OSError):
        for _, folders, files, descriptor in os.fwalk(path, topdown=False):
            for remove, names in ((os.unlink, files), (os.rmdir, folders)):
                for name in names:
                    with suppress(OSError):
                        remove(name, dir_fd=descriptor)
                    yield


def remove_tree(path: str) -> None:
    """Remove a directory with its content, as far as that is possible. Follow no symbolic link."""
    import shutil  # shutil is slow to import, and most workers never need it

    # An archive that a handler has unpacked may be nested deeper than Python can recurse.
    with suppress(RecursionError):
        shutil.rmtree(path, ignore_errors=True)
        if os.path.lexists(path):
            _allow_writing(path)
            shutil.rmtree(path, ignore_errors=True)


def _allow_writing(path: str) -> None:
    """Make all directories of this user in a tree writable, so that they can be emptied. An archive
    that a handler has unpacked may contain read-only directories."""
    with suppress(OSError):
        if os.path.isdir(path) and not os.path.islink(path) and os.stat(path).st_uid == os.getuid():
            os.chmod(path, 0o700)
            for name in os.listdir(path):
                _allow_writing(os.path.join(path, name))
