"""Tell a mistake in deployed code from a failure whose cause may pass.

A worker judges its own exception, and names the kind in the field "mistake" of its report.
"""

from types import ModuleType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from balancer.process.worker_reports import Report

EVERYWHERE = "everywhere"
"""A mistake that shows on any machine: a syntax error, or a missing name or module."""
HERE = "here"
"""A mistake that a machine with other variables or files may not show, such as a missing key."""
SEVERITY = {"": 0, HERE: 1, EVERYWHERE: 2}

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
"""Not ValueError or AssertionError, with which some libraries report that a GPU is full."""
_HERE_IN_DJANGO = {"FieldError", "ImproperlyConfigured", "NoReverseMatch"}


def kind_of_mistake(error: BaseException) -> str:
    """Return EVERYWHERE or HERE, or "" if the error need not be a mistake.

    Such an error may come from a database that is down, or from a port or a lock that another
    worker holds. Libraries report these with exceptions of their own, exit, or wait for ever.
    """
    if isinstance(error, SyntaxError | NameError | ModuleNotFoundError) or _lacks_name(error):
        return EVERYWHERE
    return HERE if isinstance(error, _HERE) or _is_misuse_of_django(error) else ""


def mistake_in(report: "Report") -> str:
    """Return the kind of mistake that a worker has reported, or "". With "ready", the mistake is in
    Django's views, and the report's fields have its "error" and "traceback"."""
    kind = EVERYWHERE if report.kind == "unknown_handler" else report.fields.get("mistake", "")
    return kind if kind in SEVERITY else ""


def _is_misuse_of_django(error: BaseException) -> bool:
    """Return True if Django or its REST framework has objected to the project's code, such as to a
    model of an application that is not installed."""
    if type(error) in (AssertionError, RuntimeError):
        return _module_that_raised(error).startswith(("django.", "rest_framework."))
    classes = (one for one in type(error).__mro__ if one.__module__.startswith("django."))
    return any(one.__name__ in _HERE_IN_DJANGO for one in classes)


def _module_that_raised(error: BaseException) -> str:
    name, entry = "", error.__traceback__
    while entry:  # not with the module traceback, whose import would slow down each worker's start
        name, entry = str(entry.tb_frame.f_globals.get("__name__")), entry.tb_next
    return name


def _lacks_name(error: BaseException) -> bool:
    """Return True if a module or a class lacks a name. Other objects depend on the machine, such as
    the None that stands for a missing variable."""
    if isinstance(error, AttributeError):
        return issubclass(type(error.obj), ModuleType | type)
    return isinstance(error, ImportError) and str(error.msg).startswith("cannot import name")
