"""Tell a mistake in saved code from an import that may have failed because of a running worker."""

import builtins

from balancer.launcher.reload.handler_check import CheckResult

_MISTAKES = (
    ArithmeticError,
    AssertionError,
    AttributeError,
    FileNotFoundError,
    ImportError,
    LookupError,
    NameError,
    NotImplementedError,
    RecursionError,
    SyntaxError,
    TypeError,
    ValueError,
)


def may_be_conflict(failure: CheckResult) -> bool:
    """Return True if the import may have needed a port or a lock that a worker holds.

    Libraries report such a conflict with exceptions of their own, exit, or wait for ever. So every
    failure counts, except for the built-in exceptions that point to a mistake in the code.
    """
    class_name = failure.error.removeprefix(f"{failure.handler}: ").partition(":")[0]
    kind = getattr(builtins, class_name, None)
    return not (failure.is_unknown or (isinstance(kind, type) and issubclass(kind, _MISTAKES)))
