"""Record whether a ``BadRequest`` was raised before the user's function was called, or inside it.

A ``BadRequest`` before the call means that the arguments did not fit or failed validation. The
reply then tells the balancer that the function has not run, so the client may use the id of an
at-most-once request again. The fact is recorded as an attribute of the exception (the *mark*) and
not by a subclass, because a user's validator may raise any kind of ``BadRequest``.
"""

_MARK = "_raised_before_call"


def mark_before_call(error: BaseException) -> None:
    """Record that this exception was raised before the user's function was entered."""
    vars(error)[_MARK] = True


def take_mark(error: BaseException) -> bool:
    """Return True if the exception has the mark. Remove the mark, because user code may raise the
    same object again, from inside the function."""
    return bool(vars(error).pop(_MARK, False))
