"""Name a shortage of file descriptors, threads, processes or disk space, together with its fix."""

import errno

MORE_PROCESSES = "raise `ulimit -u`, or the container's limit of pids"
MORE_FILES = "raise `ulimit -n`"
DISK_FULL = "No space left on device: delete files on that disk"
LAST_LINE_PREFIX = "a system limit is reached: "
"""The beginning of the line that a child process prints when a shortage ends it."""


def is_refused_thread(error: BaseException) -> bool:
    """Return True if the error says that the system has refused to start a thread."""
    return isinstance(error, RuntimeError) and str(error) == "can't start new thread"


def describe_shortage(error: BaseException) -> str:
    """Return the cause and the fix if the error is a shortage, or else ""."""
    # libzmq's errors have an errno, too, but are no OSError.
    if getattr(error, "errno", None) in (errno.EMFILE, errno.ENFILE):
        return f"Too many open files: {MORE_FILES}"
    if is_refused_thread(error):
        return f"{error}: {MORE_PROCESSES}"
    return ""


def describe_failed_fork(error: OSError) -> str:
    """Return why a process could not be created. The system's text for EAGAIN does not say what is
    lacking, so the fix is added."""
    fix = f": {MORE_PROCESSES}" if error.errno == errno.EAGAIN else ""
    return f"{error.strerror}{fix}"


def shortage_in(last_line: str) -> str:
    """Return the shortage that the last line of an ended process names, or else ""."""
    # libzmq prints the system's error and its own source line, and then aborts.
    if last_line.startswith("Resource temporarily unavailable (") and "thread.cpp:" in last_line:
        return f"libzmq cannot start a thread: {MORE_PROCESSES}"
    if last_line.startswith(LAST_LINE_PREFIX):
        return last_line.removeprefix(LAST_LINE_PREFIX)
    return ""
