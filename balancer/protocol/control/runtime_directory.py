"""The private directory of a running cluster: its sockets, and the lock that keeps its name unique.

Its path is ``/tmp/failover-cluster-UID/NAME``. The path is short, because the path of a Unix socket
may have at most 107 bytes. It is the same in every shell of a user, so that commands find it. Where
/tmp cannot be written, as in some containers, XDG_RUNTIME_DIR or TMPDIR takes its place. The option
``runtime_dir`` overrides all of these.

Something may remove the directory or its files while the cluster runs. The launcher then creates
them again within a second, with the same checks of owner and mode. On Linux, commands wait for the
new control socket. An ipc address of the cluster is bound again as soon as its directory exists.
Running workers have lost their socket files: they keep serving over their open connections, and are
replaced when the balancer next has to connect to them. While the directory cannot be created, no
process can start.
"""

import contextlib
import fcntl
import os
import stat
from functools import partial
from pathlib import Path

from balancer.system.process.process_state import is_frozen
from balancer.system.text.advice import WhereToSet, spelling
from balancer.system.text.run_and_install_commands import TO_TYPE

CONTROL = "control.sock"
CLIENTS = "clients"
"""The name of the private socket for ZeroMQ clients, if ``bind`` has that default."""
_TMP = "/tmp"
_OWNER = "pid"
_NOTE_SUFFIX = ".note"
_PATH_BYTES_MAX = 80
"""Longest path of a runtime directory that leaves room for the names of its sockets."""


class NameTaken(Exception):
    """Raised if a cluster of the same name is running already."""


def usual_parents() -> list[str]:
    """Return the directories in which a runtime directory may be: /tmp, XDG_RUNTIME_DIR and TMPDIR.
    /tmp comes first, because the other two may be removed when a login or a batch job ends."""
    named = (os.environ.get(variable, "") for variable in ("XDG_RUNTIME_DIR", "TMPDIR"))
    return [_TMP, *filter(os.path.isabs, named)]


def path_of(name: str, runtime_dir: str | None = None) -> Path:
    """Return the path of a cluster's runtime directory, by default below /tmp if writable."""
    writable = (path for path in usual_parents() if os.access(path, os.W_OK | os.X_OK))
    return Path(runtime_dir or next(writable, _TMP), f"failover-cluster-{os.getuid()}", name)


def control_path(name: str, runtime_dir: str | None = None) -> Path:
    return path_of(name, runtime_dir) / CONTROL


class RuntimeDirectory:
    """The locked directory for a running cluster's sockets. Files of a dead cluster of the same
    name are removed."""

    def __init__(
        self, name: str, runtime_dir: str | None = None, is_embedded: bool = False
    ) -> None:
        """Create and lock the directory. Raise NameTaken or PermissionError if that is impossible.
        With ``is_embedded``, error messages name options as keyword arguments of the class
        ``Cluster`` instead of command-line flags."""
        self.path = path_of(name, runtime_dir)
        self._runtime_dir = runtime_dir
        self._is_embedded = is_embedded
        self._where = spelling(is_embedded)
        self._link_directory: RuntimeDirectory | None = None
        """With a ``runtime_dir``: a second directory in the default place, which holds a symbolic
        link to the control socket."""
        self._files = {_OWNER: f"{os.getpid()}\n"}
        """The text of each regular file that the directory must have, by the file's name. It is
        kept so that a removed file can be written again."""
        self.inherited_notes: list[str] = []
        """The texts that an earlier launcher of the same name wrote with ``leave_note``, and did
        not remove because it was killed. The new launcher uses them to clean up after the old
        workers."""
        _check_length(self.path, self._where)
        self._lock = self._create()
        try:
            self._write_missing_files()
            if runtime_dir and os.path.realpath(path_of(name)) != str(self.path.resolve()):
                # A command that is typed without --runtime-dir looks in the default place. So lock
                # a directory there, too, and put a link to the control socket into it.
                with contextlib.suppress(OSError):
                    self._link_directory = RuntimeDirectory(name, is_embedded=is_embedded)
                self._restore_link()
        except NameTaken, OSError:
            self.close()
            raise

    def restore(self) -> bool:
        """Create the directory and its regular files again if they have been removed. Return True
        if the directory itself had been removed. Raise NameTaken or OSError if it cannot be
        restored."""
        was_removed = not _is_at(self._lock, self.path)
        if was_removed:
            old_lock, self._lock = self._lock, self._create()
            os.close(old_lock)
        self._write_missing_files()
        self._restore_link()
        return was_removed

    def _create(self) -> int:
        """Create the directory or empty it, and return the descriptor that holds its lock."""
        if self._runtime_dir is not None:
            # If the directory cannot be created, _make_private below raises the error for the user.
            with contextlib.suppress(OSError):
                os.makedirs(self._runtime_dir, 0o755)
        _make_private(self.path.parent, self._where)
        lock = self._take_lock(self.path.name)
        try:
            self.inherited_notes = [one.read_text() for one in self.path.glob(f"*{_NOTE_SUFFIX}")]
            self._remove_all_files()
        except OSError:
            os.close(lock)
            raise
        return lock

    def _write_missing_files(self) -> None:
        for name, text in self._files.items():
            if os.access(name, os.F_OK, dir_fd=self._lock):
                continue
            try:
                self._write(name, text)
            except OSError as error:  # for example, the disk is full
                self._unlink(name)
                raise _cannot_write(self.path, error, self._where) from error

    def _restore_link(self) -> None:
        if self._link_directory is not None:
            with contextlib.suppress(NameTaken, OSError):  # the link may exist already
                self._link_directory.restore()
                (self._link_directory.path / CONTROL).symlink_to(self.path / CONTROL)

    def _take_lock(self, name: str) -> int:
        """Create and lock the directory, and return the descriptor that holds the lock. Raise
        NameTaken if another cluster has the lock.

        The lock is on the directory itself. A lock file could be deleted when /tmp is cleaned up,
        but systemd-tmpfiles leaves a locked directory alone. The kernel releases the lock when the
        last process that holds it ends, so a dead launcher never blocks a new one.
        """
        while True:
            try:
                _make_private(self.path, self._where)
                lock = os.open(self.path, os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
            except FileNotFoundError:
                continue  # the previous cluster of this name has just removed the directory
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                os.close(lock)
                other = self._where("name")
                # A second cluster also needs another address. Only with the class ``Cluster`` does
                # a new name change the default address, too.
                if not self._is_embedded:
                    other += " and --bind (for a web application, another --name and --http)"
                raise NameTaken(
                    f"a cluster named '{name}' is running already (pid {_owner_of(self.path)}): "
                    f"stop it with '{TO_TYPE} stop --name {name}', or give the new cluster another "
                    f"{other}{advice_if_suspended(self.path)}"
                ) from None
            if _is_at(lock, self.path):
                return lock
            # The directory was removed between open and flock, so the lock protects nothing. Begin
            # again with a new directory.
            os.close(lock)

    def worker_endpoint(self, place: int, incarnation: int) -> str:
        """Return the ipc address for a worker process. ``place`` is a number that identifies the
        worker, and stays the same when its process is replaced. ``incarnation`` counts the
        processes that this worker has had. Each process gets a new address, so that messages meant
        for a dead process cannot reach its replacement."""
        return f"ipc://{self.path}/w{place}.{incarnation}"

    def mark_path(self, endpoint: str) -> str:
        """Return the file of the begun mark (``protocol/net/begun_mark.py``) of the worker at
        ``endpoint``."""
        return endpoint.removeprefix("ipc://") + ".mark"

    def has(self, address: str) -> bool:
        """Return True if the socket with this path or ipc address is still in our directory."""
        return _is_at(self._lock, self.path) and os.path.exists(address.removeprefix("ipc://"))

    def write_secret(self, name: str, text: str) -> Path:
        """Write the text to a file that only our user can read, and return its path. ``restore``
        writes the file again if it gets lost, and ``close`` removes it."""
        self._files[name] = f"{text}\n"
        self._unlink(name)
        # If the file cannot be written now, ignore the error here. The launcher calls ``restore``
        # regularly, and reports the error then.
        with contextlib.suppress(NameTaken, OSError):
            self.restore()
        return self.path / name

    def leave_note(self, endpoint: str, text: str) -> None:
        """Write a text about the worker at ``endpoint`` to a file. If this launcher is killed, the
        next one finds the text in ``inherited_notes``.

        A failure is ignored, and the file is not written again later: a worker must be able to
        start even if the disk is full.
        """
        with contextlib.suppress(OSError):
            self._write(os.path.basename(endpoint) + _NOTE_SUFFIX, f"{text}\n")

    def discard(self, endpoint: str) -> None:
        """Remove the files of a dead worker: its socket, its mark and its note."""
        note = os.path.basename(endpoint) + _NOTE_SUFFIX
        for path in (endpoint, self.mark_path(endpoint), note):
            self._unlink(os.path.basename(path))

    def _write(self, name: str, text: str) -> None:
        """Write a private file in the directory that we have locked. Like ``_unlink``, this uses
        the descriptor and not the path."""
        with open(name, "w", opener=partial(os.open, mode=0o600, dir_fd=self._lock)) as file:
            file.write(text)

    def _unlink(self, name: str) -> None:
        """Remove a file from the directory that we have locked. This uses the descriptor and not
        the path: if our directory has been removed, the path may belong to another cluster by
        now."""
        with contextlib.suppress(FileNotFoundError):
            os.unlink(name, dir_fd=self._lock)

    def close(self) -> None:
        if _is_at(self._lock, self.path):
            # Something else may be removing the directory, or no descriptor is left to list it.
            with contextlib.suppress(OSError):
                self._remove_all_files()
                self.path.rmdir()
        os.close(self._lock)
        if self._link_directory is not None:
            self._link_directory.close()

    def _remove_all_files(self) -> None:
        for entry in self.path.iterdir():
            entry.unlink(missing_ok=True)


def _owner_of(path: Path) -> str:
    try:
        return (path / _OWNER).read_text().strip() or "unknown"
    except OSError:
        return "unknown"


def advice_if_suspended(path: Path) -> str:
    """Return the end of an error message that says how to continue the launcher of this runtime
    directory. Return an empty text unless that launcher is known to be suspended."""
    pid = _owner_of(path)
    if not (pid.isdecimal() and is_frozen(int(pid))):
        return ""
    return f". The cluster is suspended, as by Ctrl-Z: continue it with 'fg' or 'kill -CONT {pid}'"


def _is_at(descriptor: int, path: Path) -> bool:
    """Return True if ``path`` still leads to the directory that is open as ``descriptor``."""
    try:
        return os.path.samestat(os.fstat(descriptor), path.stat())
    except OSError:
        return False


def _check_length(path: Path, where: WhereToSet) -> None:
    if path.parents[1] != Path(_TMP) and len(os.fsencode(path)) > _PATH_BYTES_MAX:
        raise PermissionError(
            f"{path} is too long a path for Unix sockets: give {where('runtime_dir')} a directory "
            "with a shorter path"
        )


def _make_private(path: Path, where: WhereToSet) -> None:
    """Create the directory if it is missing, and make it accessible only to our user.

    Raise PermissionError if that is impossible, or if the directory belongs to another user. Every
    user can write to /tmp, so somebody else may have created the directory first.
    """
    try:
        path.mkdir(mode=0o700)
    except FileExistsError:
        pass
    except OSError as error:
        raise _cannot_write(path, error, where) from error
    status = path.lstat()
    if status.st_uid != os.getuid() or not stat.S_ISDIR(status.st_mode):
        fix = f"remove it, or give {where('runtime_dir')} another directory"
        raise PermissionError(f"{path} belongs to another user, or is not a directory: {fix}")
    try:
        path.chmod(0o700)
    except FileNotFoundError:
        raise  # the previous cluster of this name has just removed it, and _take_lock tries again
    except OSError as error:
        raise _cannot_write(path, error, where) from error


def _cannot_write(path: Path, error: OSError, where: WhereToSet) -> PermissionError:
    return PermissionError(
        f"cannot create {path} for the sockets of the cluster ({error.strerror}): make "
        f"{path.parent} writable, or give {where('runtime_dir')} a writable directory, such as "
        "/dev/shm"
    )
