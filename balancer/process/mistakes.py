"""Tell a mistake in deployed code from a failure whose cause may pass.

A worker judges its own exception, and names the kind in the field "mistake" of its report.
"""

from types import ModuleType

EVERYWHERE = "everywhere"
"""A mistake that shows on any machine: a syntax error, or a missing name or module."""
HERE = "here"
"""A mistake that a machine with other variables or files may not show, such as a missing key."""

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
    of_django = {
        one.__name__ for one in type(error).__mro__ if one.__module__.startswith("django.")
    }
    return HERE if isinstance(error, _HERE) or of_django & _HERE_IN_DJANGO else ""


def _lacks_name(error: BaseException) -> bool:
    """Return True if a module or a class lacks a name. Other objects depend on the machine, such as
    the None that stands for a missing variable."""
    if isinstance(error, AttributeError):
        return issubclass(type(error.obj), ModuleType | type)
    return isinstance(error, ImportError) and str(error.msg).startswith("cannot import name")
