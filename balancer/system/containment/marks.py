"""Mark a worker, so that every process that it starts can be found, even after it has crashed.

The mark is a random number in RLIMIT_LOCKS, a resource limit that Linux has not enforced since
2.4.25 (getrlimit(2)). Each child inherits it, whatever its session, parent or environment, and no
other process gets it. That needs neither root nor cgroups. Where a sandbox such as gVisor refuses
that limit, the mark is in RLIMIT_RSS. That limit is only the second choice, because batch systems
set it for their own purposes.

Workers can be nested, because a handler may start a cluster of its own. So the soft limit has the
mark of the innermost worker, and the hard limit keeps the mark of the outermost worker. A process
counts as a program of both workers.

Marking is impossible outside Linux, if the limit has already been set to an ordinary value, or if
the system refuses both limits. The mark is then NO_MARK, which no process has.
"""

import os
import resource
import signal
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import cache

from balancer.system.process.process_state import peek_exit_code, read_proc, stat_fields

NO_MARK = 0
NO_MARK_WARNING = (
    "failover-cluster cannot set `ulimit -x`, which it uses to recognize a worker's subprocesses. "
    "So memory_limit does not count these subprocesses, and they may keep running after their "
    "worker dies"
)
KILLING_S_MAX = 1.0
"""The time after which a search of all processes begins its last round, even if new processes keep
appearing on the machine."""
_LIMIT_NAMES = {10: b"Max file locks", resource.RLIMIT_RSS: b"Max resident set"}
_OUTERMOST_MIN = 1 << 62
_INNER_MIN = 1 << 61
"""The lowest marks of an outermost worker and of a worker inside another. Every inner mark is below
every outermost one, because a soft limit cannot exceed the hard limit."""
_left_by_dead_children: dict[tuple[int, int], set[int]] = {}
"""The result of the latest search of ``programs_left_by``, by a dead child's pid and mark."""


@cache
def _limit() -> int:
    """Return the resource limit that holds marks on this system: RLIMIT_LOCKS if it can be set,
    else RLIMIT_RSS. Return 0 if neither can be set."""
    for limit in _LIMIT_NAMES:
        with suppress(OSError, ValueError):
            resource.setrlimit(limit, resource.getrlimit(limit))
            return limit
    return 0


def new_mark() -> int:
    """Return a mark for a worker that this process is about to start."""
    if sys.platform != "linux" or not _limit():
        return NO_MARK
    _, hard = resource.getrlimit(_limit())
    number = int.from_bytes(os.urandom(8)) % _INNER_MIN
    if hard == resource.RLIM_INFINITY:
        return _OUTERMOST_MIN + number
    return _INNER_MIN + number if hard >= _OUTERMOST_MIN else NO_MARK


def mark_this_process(mark: int) -> None:
    if mark != NO_MARK:
        with suppress(OSError, ValueError):  # some sandboxes refuse setrlimit
            hard = mark if mark >= _OUTERMOST_MIN else resource.getrlimit(_limit())[1]
            resource.setrlimit(_limit(), (mark, hard))


def all_pids() -> set[int]:
    """Return the pids of all processes that /proc shows."""
    try:
        return {int(name) for name in os.listdir("/proc") if name.isdigit()}
    except OSError:
        return set()


def marks_of(pid: int) -> list[int] | None:
    """Return the marks of a process, or None if it is gone."""
    if sys.platform != "linux" or not _limit():
        return []
    try:
        limits = [*resource.prlimit(pid, _limit())]
    except ProcessLookupError:
        return None
    except OSError, AttributeError:
        # prlimit is refused for a process of another user, which a worker may still have started.
        # And a Python that was built for an old glibc has no prlimit. So read the limits in /proc.
        if not os.path.exists(f"/proc/{pid}"):
            return None
        limits = _read_limits(pid)
    return [limit for limit in limits if _INNER_MIN <= limit < resource.RLIM_INFINITY]


def _read_limits(pid: int) -> list[int]:
    words = read_proc(pid, "limits").partition(_LIMIT_NAMES[_limit()])[2].split()[:2]
    return [int(word) for word in words if word.isdigit()]


def has_mark(pid: int, mark: int) -> bool:
    return mark in (marks_of(pid) or ())


def _is_out_of_reach(pid: int) -> bool:
    """Return True if we may not signal the process. A shared machine has thousands of such
    processes, and their marks are slow to read. A setuid program is within reach as long as it
    keeps our real user id."""
    try:
        os.kill(pid, 0)
    except OSError as error:
        return isinstance(error, PermissionError)
    return False


def programs_of(worker_pid: int, mark: int) -> list[int]:
    pids = all_pids() - {worker_pid}
    return [pid for pid in pids if not _is_out_of_reach(pid) and has_mark(pid, mark)]


def programs_left_by(dead_pid: int, mark: int) -> set[int]:
    """Return the programs of a worker that has died, and that this process has not reaped yet. If
    there are none, none can appear later.

    Hundreds of workers may die together, so one search serves all that were dead when it began.
    """
    if (dead_pid, mark) not in _left_by_dead_children:
        dead = {pid for pid in all_pids() if peek_exit_code(pid) is not None}
        holders = defaultdict[int, set[int]](set)

        def note(pid: int, marks: list[int]) -> bool:
            for one in marks:
                holders[one].add(pid)
            return False

        _search(note)
        _left_by_dead_children.clear()
        for one, pids in holders.items():
            _left_by_dead_children.update({(pid, one): pids for pid in pids & dead})
        # A worker that has died before it could mark itself is not among the holders.
        _left_by_dead_children[dead_pid, mark] = holders[mark]
    return _left_by_dead_children[dead_pid, mark] - {dead_pid}


def freeze_programs(worker_pid: int, mark: int) -> None:
    """Send SIGSTOP to the subprocesses of a worker that is about to die, so that none can react to
    that death before it is killed, too. For example, the resource tracker of ``multiprocessing``
    would unlink shared memory that the worker has opened but that belongs to a client."""
    for pid in programs_of(worker_pid, mark):
        kill_if_marked(pid, mark, signal.SIGSTOP)


def kill_if_marked(pid: int, mark: int, number: int = signal.SIGKILL) -> bool:
    """Signal the process if it has the mark. Return True if the signal was sent."""
    if sys.platform != "linux":
        return False
    with suppress(OSError), ExitStack() as stack:
        # Open a pidfd before the mark is checked, and send the signal through it. If the process
        # ends after the check and another one gets its pid, the signal cannot reach the wrong
        # process. Linux before 5.3 has no pidfds.
        descriptor = None
        with suppress(OSError, AttributeError):
            descriptor = os.pidfd_open(pid)
            stack.callback(os.close, descriptor)
        if not has_mark(pid, mark):
            return False
        if descriptor is None:
            os.kill(pid, number)
        else:
            signal.pidfd_send_signal(descriptor, number)
        return True
    return False


def kill_all_marked(mark: int, is_spared: Callable[[int], bool] = lambda _: False) -> set[int]:
    """Kill every process that has the mark, and return their pids. Skip the calling process, and
    each pid for which ``is_spared`` returns True."""
    killed: set[int] = set()

    def kill(pid: int, marks: list[int]) -> bool:
        is_wanted = mark in marks and not is_spared(pid)
        if is_wanted and kill_if_marked(pid, mark):
            killed.add(pid)
        return is_wanted

    if mark != NO_MARK:
        _search(kill)
    return killed


def _search(visit: Callable[[int, list[int]], bool]) -> None:
    """Call ``visit`` with the pid and the marks of every other process that we may signal.

    A marked process may fork after the list of processes was read, and before it is killed or ends.
    So the list is read again as long as the last round has found a process for which ``visit``
    returned True, or that was gone before its mark could be read.
    """
    seen = {os.getpid()}
    ends_at = time.monotonic() + KILLING_S_MAX
    may_have_forked = True
    while may_have_forked:
        may_have_forked = False
        # Check the time before the round, not after it. If these processes keep the machine busy, a
        # single round may take longer than KILLING_S_MAX, and one more round must still follow it.
        is_last_round = time.monotonic() > ends_at
        for pid in sorted(all_pids() - seen, reverse=True):
            seen.add(pid)
            marks = [] if _is_out_of_reach(pid) else marks_of(pid)
            if marks is None or visit(pid, marks):
                may_have_forked = not is_last_round


def still_runs(pid: int, mark: int) -> bool:
    """Return True if a killed process with this mark may still hold its files and locks. It holds
    them until all its threads have ended, even if its main thread is already a zombie."""
    with suppress(IndexError):
        fields = stat_fields(pid)
        state, threads = fields[0], int(fields[17])
        return (state != b"Z" or threads > 1) and has_mark(pid, mark)
    return False
