"""The error for a value that cannot be serialised, with where it is and what to send instead."""

from collections.abc import Iterable
from types import FunctionType, MethodType
from typing import Any

from balancer.protocol.wire.value_paths import at_place

SURROGATE = (
    "a str with a surrogate, which UTF-8 cannot encode; send bytes, for example from os.fsencode()"
)
_METHODS = {
    "to_dicts": "to_dict(as_series=False)",  # polars
    "reset_index": 'reset_index().to_dict("list")',  # to_dict() would drop rows that share a label
    "to_dict": "to_dict()",
    "toarray": "toarray()",
    "numpy": "numpy()",  # TensorFlow
    "isoformat": "isoformat()",
    "getvalue": "getvalue()",
    "read": "what read() returns",
    "getpixel": "the bytes that save() writes",
    "__await__": "the result of await",
}
"""For each method name: what the error advises to send in place of an unsendable object that has
this method. The first match counts."""


class Unsendable(Exception):
    """Raised if a request or a result contains a value that cannot be serialised. A client turns it
    into the built-in exception ``kind``."""

    def __init__(self, problem: str, kind: type[Exception] = TypeError) -> None:
        super().__init__(problem)
        self.problem = problem
        self.kind = kind
        self.steps: list[Any] = []
        """The keys and indexes that lead to the part that cannot be sent."""

    def __str__(self) -> str:
        return at_place(self.steps, self.problem)


def refusal_of(value: Any, advice: str = "") -> Unsendable:
    """Return the Unsendable error for a single value, with advice on what to send instead."""
    if type(value) is int:
        return Unsendable(
            "an int of more than 64 bits; send it as a str or a Decimal", OverflowError
        )
    if type(value) is str:
        return Unsendable(SURROGATE, ValueError)
    if _is_web_application(value):
        fix = "pass the function that creates it to --app (in a Cluster, app=)"
        return Unsendable(
            f"the value is a web application, which cannot be sent; to serve the application, {fix}"
        )
    cls = type(value)
    ways = [way for method, way in _METHODS.items() if hasattr(cls, method)]
    if isinstance(value, Iterable):
        ways.append("list() of it")
    way = advice or f"send {ways[0] if ways else 'a dict or a str'}"
    return Unsendable(f"an object of type {cls.__name__}; {way}, or use balancer.register_type()")


def _is_web_application(value: Any) -> bool:
    """Return True if the value has the parameters of a WSGI or an ASGI application."""
    call = value if isinstance(value, FunctionType | MethodType) else type(value).__call__
    code = getattr(call, "__code__", None)
    names = code.co_varnames[: code.co_argcount] if code else ()
    if names[-1:] != ("start_response",) and names[-2:] != ("receive", "send"):
        return False
    # The responses and HTTP errors of Flask and Starlette have the same parameters.
    return not hasattr(value, "status_code") and not isinstance(value, Exception)
