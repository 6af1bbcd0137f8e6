"""Let Ctrl-C and the quit of a debugger reach the program that runs a handler with ``workers=0``.

In a worker process, both are errors of the handler like any other.
"""

from contextvars import ContextVar

from balancer.worker.logs.exception_text import is_debugger_quit

runs_in_caller = ContextVar("runs_in_caller", default=False)
"""True while a request is handled in its caller's own process."""


def pass_on_interrupt(error: BaseException) -> None:
    """Raise the exception again if it is meant for the caller, and must not become a reply."""
    if runs_in_caller.get() and (isinstance(error, KeyboardInterrupt) or is_debugger_quit(error)):
        raise error
