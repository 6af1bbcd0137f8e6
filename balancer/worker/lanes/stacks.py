"""Stack traces in a worker with ``--concurrency``: log where one request is, and make sure that a
crash shows the thread that has crashed."""

import faulthandler
from traceback import StackSummary

from balancer.system.process.threads.stacks import Stack
from balancer.worker import stack_output
from balancer.worker.async_handlers import FRAMES_PRINTED_MAX
from balancer.worker.logs.error_log import log_error

REQUESTS_WRITTEN_MAX = 64
"""If the worker ever has more requests than this at once, a crash writes only the stack of the
crashed thread, and not those of all threads. faulthandler writes only the 100 newest threads, so it
could leave the crashed one out. Each request may have a thread, and the worker and libraries have
some more."""


def lines_of(stack: Stack) -> list[str]:
    """Return the lines of a stack, the most recent call first. The source line of that call is
    included."""
    entries = StackSummary.extract((frame, frame.f_lineno) for frame in stack[:FRAMES_PRINTED_MAX])
    lines = [f'  File "{one.filename}", line {one.lineno} in {one.name}' for one in entries]
    if entries and entries[0].line:
        lines.insert(1, f"    {entries[0].line}")
    return lines


def log_stack(what: str, stack: list[str], request: str | None) -> None:
    """Log a stack as a warning, without ending the worker."""
    text = "\n".join([f"{what} (most recent call first):", *stack])
    log_error(text, request=request, level="warning")


def write_only_crashed_thread() -> None:
    """From now on, make a crash write only the stack of the thread that has crashed. Call this when
    there may be so many threads that a dump of all of them would omit that thread."""
    if faulthandler.is_enabled():
        faulthandler.enable(stack_output.descriptor, all_threads=False)
