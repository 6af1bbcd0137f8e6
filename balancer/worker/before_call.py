"""Tell a refusal of a function's arguments from a ``BadRequest`` of the function itself.

Only the first leaves the id of an at-most-once request unused. The difference is a mark on the
exception and not a subclass, because a user's validator may raise any kind of ``BadRequest``.
"""

_MARK = "_raised_before_call"


def mark_before_call(error: BaseException) -> None:
    """Record that this exception was raised before the user's function was entered."""
    vars(error)[_MARK] = True


def take_mark(error: BaseException) -> bool:
    """Return True if the exception has the mark. Remove the mark, because user code may raise the
    same object again, from inside the function."""
    return bool(vars(error).pop(_MARK, False))
