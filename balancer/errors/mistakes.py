"""Tell whether code failed to load because of a *mistake* in it, or for a temporary reason.

A mistake, such as a syntax error, will happen again at every start. A temporary failure, such as a
database that is down, may go away. A worker that cannot load its code classifies the exception, and
names the kind in the field "mistake" of its report to the process that started it.
"""

from types import ModuleType

lazy from balancer.system.process.worker_reports import Report

EVERYWHERE = "everywhere"
"""A mistake that shows on any machine: a syntax error, or a missing name or module."""
HERE = "here"
"""A mistake that may not occur on a machine with other environment variables or files, such as a
KeyError or a missing file."""
UNCLEAR = "unclear"
"""An error in importing a Django project's views that is neither a known mistake nor known to be
temporary."""

_HERE = (
    ArithmeticError,
    AttributeError,
    FileNotFoundError,
    ImportError,
    LookupError,
    NotImplementedError,
    RecursionError,
    TypeError,
)
"""The exceptions that count as a mistake of the kind HERE. ValueError and AssertionError are left
out, because some libraries raise them when a GPU is full."""


def kind_of_mistake(error: BaseException) -> str:
    """Return the kind of mistake, EVERYWHERE or HERE, or "" if the error may be temporary.

    A temporary error may come from a database that is down, or from a port or a lock that another
    worker holds. Libraries then raise exceptions of their own, exit, or wait forever, so such
    errors cannot be listed. Only known mistakes are listed instead.
    """
    if isinstance(error, SyntaxError | NameError | ModuleNotFoundError) or _lacks_name(error):
        return EVERYWHERE
    is_known = isinstance(error, _HERE) or type(error).__name__ == "ImproperlyConfigured"
    return HERE if is_known else ""


def mistake_in(report: Report) -> str:
    """Return the kind of mistake that a worker has reported, or "".

    Even a report of the kind "ready" can name a mistake: the worker has started, but could not
    import a Django project's views. The report's fields "error" and "traceback" then describe that
    failure.
    """
    kind = EVERYWHERE if report.kind == "unknown_handler" else report.fields.get("mistake", "")
    return kind if kind in (EVERYWHERE, HERE, UNCLEAR) else ""


def _lacks_name(error: BaseException) -> bool:
    """Return True if the error says that a module or a class lacks a name.

    An AttributeError of any other object does not count, because it may depend on the machine. For
    example, the object may be the None that ``os.getenv`` returns for a missing variable.
    """
    if isinstance(error, AttributeError):
        return issubclass(type(error.obj), ModuleType | type)
    return isinstance(error, ImportError) and str(error.msg).startswith("cannot import name")
