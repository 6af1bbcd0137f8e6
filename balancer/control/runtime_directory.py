"""The private directory of a running cluster: its sockets, and the lock that keeps its name unique.

Its path is ``/tmp/failover-cluster-UID/NAME``. That is short, because the path of a Unix socket may
have at most 107 bytes. It is the same in every shell of a user, so that commands find it. Where
/tmp cannot be written, as in some containers, variables name another directory. The option
``runtime_dir`` overrides both.

If the directory or its files are removed, they are created again within a second, with the same
checks of owner and mode. On Linux, commands wait for that. An ipc address of the cluster is bound
again as soon as its directory exists. Running workers keep serving, and are replaced when the
balancer next has to connect to them. While the directory cannot be created, no process can start.
"""

import contextlib
import fcntl
import os
import stat
from functools import partial
from pathlib import Path

from balancer.text.run_and_install_commands import TO_TYPE

CONTROL = "control.sock"
_TMP = "/tmp"
_OWNER = "pid"
_NOTE_SUFFIX = ".note"
_PATH_BYTES_MAX = 80
"""Longest path of a runtime directory that leaves room for the names of its sockets."""


class NameTaken(Exception):
    """Raised if a cluster of the same name is running already."""


def usual_parents() -> list[str]:
    """Return where a cluster's socket directory may be: in /tmp, XDG_RUNTIME_DIR or TMPDIR. /tmp is
    first, because the others may be removed when a login or a batch job ends."""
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

    def __init__(self, name: str, runtime_dir: str | None = None) -> None:
        """Create and lock the directory. Raise NameTaken or PermissionError if that is
        impossible."""
        self.path = path_of(name, runtime_dir)
        self._runtime_dir = runtime_dir
        self._usual: RuntimeDirectory | None = None
        self._files = {_OWNER: f"{os.getpid()}\n"}
        """The text of each plain file, by its name."""
        self.inherited_notes: list[str] = []
        """The notes that a killed launcher of the same name has left."""
        _check_length(self.path)
        self._lock = self._create()
        try:
            self._write_missing_files()
            if runtime_dir and os.path.realpath(path_of(name)) != str(self.path.resolve()):
                # Commands find a cluster with its own ``runtime_dir`` by a link in the usual place.
                with contextlib.suppress(OSError):
                    self._usual = RuntimeDirectory(name)
                self._restore_link()
        except (NameTaken, OSError):
            self.close()
            raise

    def restore(self) -> bool:
        """Create the directory and its plain files again if they were removed. Return True if the
        directory was. Raise NameTaken or OSError if that is impossible."""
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
            with contextlib.suppress(OSError):  # the next step reports it
                os.makedirs(self._runtime_dir, 0o755)
        _make_private(self.path.parent)
        lock = self._take_lock(self.path.name)
        try:
            self.inherited_notes = [one.read_text() for one in self.path.glob(f"*{_NOTE_SUFFIX}")]
            self._sweep()
        except OSError:
            os.close(lock)
            raise
        return lock

    def _write_missing_files(self) -> None:
        for name, text in self._files.items():
            path = self.path / name
            if path.exists():
                continue
            try:
                path.touch(0o600, exist_ok=False)
                path.write_text(text)
            except OSError as error:  # a full disk
                path.unlink(missing_ok=True)
                raise _cannot_write(self.path, error) from error

    def _restore_link(self) -> None:
        if self._usual is not None:
            with contextlib.suppress(NameTaken, OSError):  # it may be there already
                self._usual.restore()
                (self._usual.path / CONTROL).symlink_to(self.path / CONTROL)

    def _take_lock(self, name: str) -> int:
        """Lock the directory itself. A lock file could be lost when /tmp is cleaned up, but
        systemd-tmpfiles leaves a locked directory alone. The kernel releases the lock with its last
        owner, so a dead launcher never blocks a new one."""
        while True:
            try:
                _make_private(self.path)
                lock = os.open(self.path, os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
            except FileNotFoundError:
                continue  # its last owner has just removed it
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                os.close(lock)
                raise NameTaken(
                    f"a cluster named '{name}' is running already (pid {_owner_of(self.path)}): "
                    f"stop it with '{TO_TYPE} stop --name {name}', or give this one another "
                    "--name and --bind (with --app: --name and --http)"
                ) from None
            if _is_at(lock, self.path):
                return lock
            # Removed between the two steps: the directory that we have locked has no name any more.
            os.close(lock)

    def worker_endpoint(self, place: int, incarnation: int) -> str:
        """Return the ipc address for a worker process. Each process gets a new one, so that its
        messages cannot reach its replacement."""
        return f"ipc://{self.path}/w{place}.{incarnation}"

    def stream_path(self, endpoint: str) -> str:
        """Return the path of the plain Unix socket that a worker has beside its ZeroMQ address."""
        return endpoint.removeprefix("ipc://") + ".stream"

    def has(self, address: str) -> bool:
        """Return True if the socket with this path or ipc address is still in our directory."""
        return _is_at(self._lock, self.path) and os.path.exists(address.removeprefix("ipc://"))

    def write_secret(self, name: str, text: str) -> Path:
        """Keep the text in a file that only our user can read. It is removed with the directory."""
        self._files[name] = f"{text}\n"
        self._unlink(name)
        with contextlib.suppress(NameTaken, OSError):  # the next ``restore`` reports it
            self.restore()
        return self.path / name

    def leave_note(self, endpoint: str, text: str) -> None:
        """Keep a text about a worker for the next launcher, in case this one is killed. It is
        written only once, if at all: on a full disk, the worker must start without it."""
        opener = partial(os.open, mode=0o600, dir_fd=self._lock)
        name = os.path.basename(endpoint) + _NOTE_SUFFIX
        with contextlib.suppress(OSError), open(name, "w", opener=opener) as file:
            file.write(f"{text}\n")

    def discard(self, endpoint: str) -> None:
        """Remove the socket files of a dead worker, and its note."""
        note = os.path.basename(endpoint) + _NOTE_SUFFIX
        for path in (endpoint, self.stream_path(endpoint), note):
            self._unlink(os.path.basename(path))

    def _unlink(self, name: str) -> None:
        """Remove a file from the directory that we have locked. Its path may be another's now."""
        with contextlib.suppress(FileNotFoundError):
            os.unlink(name, dir_fd=self._lock)

    def close(self) -> None:
        if _is_at(self._lock, self.path):
            with contextlib.suppress(FileNotFoundError):  # it is being removed
                self._sweep()
                self.path.rmdir()
        os.close(self._lock)
        if self._usual is not None:
            self._usual.close()

    def _sweep(self) -> None:
        for entry in self.path.iterdir():
            entry.unlink(missing_ok=True)


def _owner_of(path: Path) -> str:
    try:
        return (path / _OWNER).read_text().strip() or "unknown"
    except OSError:
        return "unknown"


def _is_at(descriptor: int, path: Path) -> bool:
    try:
        return os.path.samestat(os.fstat(descriptor), path.stat())
    except OSError:
        return False


def _check_length(path: Path) -> None:
    if path.parents[1] != Path(_TMP) and len(os.fsencode(path)) > _PATH_BYTES_MAX:
        raise PermissionError(
            f"{path} is too long for sockets: give --runtime-dir a directory with a shorter path"
        )


def _make_private(path: Path) -> None:
    """Create the directory. Raise PermissionError if that is impossible or if it belongs to another
    user, because every user can create it in /tmp."""
    try:
        path.mkdir(mode=0o700)
    except FileExistsError:
        pass
    except OSError as error:
        raise _cannot_write(path, error) from error
    status = path.lstat()
    if status.st_uid != os.getuid() or not stat.S_ISDIR(status.st_mode):
        raise PermissionError(f"{path} is not our own directory: remove it or ask its owner to")
    try:
        path.chmod(0o700)
    except FileNotFoundError:
        raise  # its last owner has just removed it
    except OSError as error:
        raise _cannot_write(path, error) from error


def _cannot_write(path: Path, error: OSError) -> PermissionError:
    return PermissionError(
        f"cannot create {path} for the sockets of the cluster ({error.strerror}): make "
        f"{path.parent} writable, or give --runtime-dir a directory that is, such as /dev/shm"
    )
