"""Hide what only Linux has from the product, the tests and their handlers.

The standard library and installed packages still see Linux, because they run on its kernel. So
psutil may read /proc.
"""

import errno
import os
import sys

LINUX_NAMES = {
    "os": "pidfd_open P_PIDFD PIDFD_* pipe2 memfd_create MFD_* eventfd* EFD_* timerfd_* TFD_* "
    "sched_getaffinity sched_setaffinity sched_getscheduler sched_setscheduler sched_getparam "
    "sched_setparam sched_param sched_rr_get_interval SCHED_BATCH SCHED_IDLE SCHED_RESET_ON_FORK "
    "fdatasync posix_fallocate posix_fadvise POSIX_FADV_* copy_file_range splice SPLICE_* RWF_* "
    "getrandom getresuid getresgid setresuid setresgid getxattr setxattr listxattr removexattr "
    "unshare setns CLONE_* O_TMPFILE O_PATH O_DIRECT O_NOATIME",
    "select": "epoll EPOLL* POLLRDHUP POLLMSG",
    "_signal": "SIGRTMIN SIGRTMAX SIGPWR SIGPOLL SIGCLD SIGSTKFLT pidfd_send_signal sigwaitinfo "
    "sigtimedwait",
    "_socket": "SO_PEERCRED SO_PASSCRED SCM_CREDENTIALS SO_DOMAIN SO_PROTOCOL SO_PRIORITY SO_MARK "
    "SOCK_CLOEXEC SOCK_NONBLOCK MSG_NOSIGNAL MSG_MORE MSG_CMSG_CLOEXEC MSG_ERRQUEUE AF_NETLINK "
    "IP_BIND_ADDRESS_NO_PORT TCP_INFO TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_QUICKACK "
    "TCP_CORK TCP_LINGER2 TCP_DEFER_ACCEPT TCP_SYNCNT TCP_WINDOW_CLAMP TCP_CONGESTION",
    "resource": "prlimit RUSAGE_THREAD RLIMIT_MSGQUEUE RLIMIT_NICE RLIMIT_RT* RLIMIT_SIGPENDING",
    "fcntl": "F_GETPIPE_SZ F_SETPIPE_SZ F_GETSIG F_SETSIG F_ADD_SEALS F_GET_SEALS F_SEAL_*",
    "mmap": "MAP_POPULATE MADV_DONTFORK MADV_DOFORK MADV_HUGEPAGE MADV_REMOVE MADV_DONTDUMP",
    "time": "CLOCK_BOOTTIME CLOCK_TAI pthread_getcpuclockid",
}
"""The names that macOS lacks, by module. A star stands for any ending. ``signal`` and ``socket``
copy their names from the modules with the underscore."""
LINUX_C_FUNCTIONS = {"prctl", "unshare", "setns", "mallopt", "malloc_trim"}
LINUX_FOLDERS = ("/proc/", "/sys/")


def hide(package_folders: list[str]) -> None:
    """Hide Linux in this process, except from the standard library and the installed packages."""
    libraries = ("<frozen ", os.path.dirname(os.__file__), *package_folders)
    for module_name, patterns in LINUX_NAMES.items():
        module = __import__(module_name)
        hidden = dict.fromkeys(_matching(module, patterns.split()))
        replaced = {"getrusage": _in_bytes(module.getrusage)} if module_name == "resource" else {}
        _replace(module, hidden | replaced, libraries)
    os.process_cpu_count = os.cpu_count  # on Linux, it uses the hidden sched_getaffinity
    _replace(sys, {"platform": "darwin"}, libraries)
    sys.addaudithook(_refuse_linux)
    for name in ("stat", "lstat", "readlink"):  # they raise no audit event
        _refuse_linux_folders_in(name)


def _matching(module, patterns: list[str]) -> list[str]:
    beginnings = tuple(pattern[:-1] for pattern in patterns if pattern.endswith("*"))
    return [name for name in vars(module) if name in patterns or name.startswith(beginnings)]


def _replace(module, values: dict, libraries: tuple[str, ...]) -> None:
    """Give a module's attributes other values, except for libraries. None hides an attribute."""
    real = {name: vars(module).pop(name) for name in values}

    def look_up(name: str):
        if name in real and sys._getframe(1).f_code.co_filename.startswith(libraries):
            return real[name]
        if values.get(name) is None:
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
        return values[name]

    class Patchable(type(module)):
        """gevent and eventlet delete the names of ``select`` that they can see."""

        def __delattr__(self, name: str) -> None:
            if real.pop(name, None) is None:
                super().__delattr__(name)

    module.__getattr__ = look_up
    if module.__name__ == "select":
        module.__class__ = Patchable


def _in_bytes(getrusage):
    """Return a ``getrusage`` that gives the peak memory in bytes, as on macOS, and not in KiB."""

    def converted(who: int):
        usage = getrusage(who)
        return type(usage)((*usage[:2], usage.ru_maxrss * 1024, *usage[3:]))

    return converted


def _refuse_linux(event: str, arguments: tuple) -> None:
    if event in {"open", "os.listdir", "os.scandir"}:
        _refuse_linux_folders(arguments[0])
    elif event == "ctypes.dlsym" and arguments[1] in LINUX_C_FUNCTIONS:
        raise AttributeError(f"symbol not found: {arguments[1]}")


def _refuse_linux_folders_in(name: str) -> None:
    real = getattr(os, name)

    class Checked:  # not a function, which would become a method where a class stores it
        def __call__(self, path, **options):
            _refuse_linux_folders(path)
            return real(path, **options)

    setattr(os, name, checked := Checked())
    for functions in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
        if real in functions:
            functions.add(checked)


def _refuse_linux_folders(path: object) -> None:
    """Raise FileNotFoundError for a path in /proc or /sys, unless psutil asks for it."""
    if not isinstance(path, str | bytes | os.PathLike):
        return
    if not f"{os.fsdecode(path)}/".startswith(LINUX_FOLDERS):
        return
    frame = sys._getframe()
    while frame is not None:
        if frame.f_globals.get("__package__") == "psutil":
            return
        frame = frame.f_back
    raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
