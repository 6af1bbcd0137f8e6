"""Let Ctrl-C, and quitting a debugger, stop the user's program when it runs the handler itself.

With ``workers=0`` the handler runs in the process that sent the request, so these two exceptions
must reach the caller. In a worker process they become error replies, like any other exception of
the handler.
"""

from contextvars import ContextVar

from balancer.worker.logs.exception_text import is_debugger_quit

runs_in_caller = ContextVar("runs_in_caller", default=False)
"""True while a request is handled in its caller's own process."""


def pass_on_interrupt(error: BaseException) -> None:
    """Raise the exception again if it is meant for the caller, and must not become a reply."""
    if runs_in_caller.get() and (isinstance(error, KeyboardInterrupt) or is_debugger_quit(error)):
        raise error
