"""Let the handler run its ``finally`` and ``with`` blocks before its worker is ended.

The supervisor sends UNWIND_SIGNAL only if the request will not run again, and kills the process a
second later. The worker sends nothing after that signal, whatever the handler does.
"""

import faulthandler
import os
import signal
import sys
from functools import partial
from time import monotonic, sleep  # by name, because gevent may patch them later
from types import FrameType
from typing import NoReturn

from balancer.containment.handover import UNWIND_SIGNAL
from balancer.containment.marks import kill_all_marked, still_runs
from balancer.worker.handler import current_request
from balancer.worker.lifetime.exit_codes import EXIT_UNWOUND

PROGRAMS_WAIT_S_MAX = 0.25
"""A killed program may be stuck in the kernel. The handler needs the rest of its second."""
PROGRAMS_CHECK_INTERVAL_S = 0.002


class AttemptEnded(BaseException):
    """Raised in a handler whose time is over, or whose call was cancelled."""


def unwind_on_signal(stack_descriptor: int, mark: int) -> None:
    """On UNWIND_SIGNAL, write the stacks to the descriptor, end the programs that have the mark,
    and then unwind the handler."""
    signal.signal(UNWIND_SIGNAL, partial(_unwind, mark))
    faulthandler.register(UNWIND_SIGNAL, stack_descriptor, all_threads=True, chain=True)
    # faulthandler has system calls restarted, so a handler that waits in one would never return.
    signal.siginterrupt(UNWIND_SIGNAL, True)


def _unwind(mark: int, number: int, frame: FrameType | None) -> None:
    if current_request.make_current is None:
        _exit()  # the handler has just returned
    current_request.is_unwinding = True
    # As after ``replace_worker``, the rest of a batch does not begin. The code that runs for each
    # request checks this anyway, and asks for ``is_unwinding`` only if it is set.
    current_request.spoilt_because = "its attempt was ended"
    _end_programs(mark)
    async_handlers = sys.modules.get("balancer.worker.async_handlers")
    if async_handlers is None or async_handlers.unwind_request(_exit):
        raise AttemptEnded("the time of this attempt is over, or its call was cancelled")


def _end_programs(mark: int) -> None:
    """Kill the programs of this worker, and wait until they are gone. A ``TemporaryDirectory``
    cannot be removed while a program still adds files to it."""
    dying = kill_all_marked(mark)
    ends_at = monotonic() + PROGRAMS_WAIT_S_MAX
    while any(still_runs(pid, mark) for pid in dying) and monotonic() < ends_at:
        sleep(PROGRAMS_CHECK_INTERVAL_S)


def is_from_unwinding(error: BaseException) -> bool:
    """Return True if this exception has unwound the handler. It is no failure for the log."""
    return current_request.is_unwinding and not isinstance(error, Exception)


def exit_if_unwinding() -> None:
    """End this process if its handler was told to unwind. Call it when the handler has returned."""
    if current_request.is_unwinding:
        _exit()


def _exit(_: object = None) -> NoReturn:
    # Neither close() nor exit functions run: the exception may have left any state behind.
    os._exit(EXIT_UNWOUND)
