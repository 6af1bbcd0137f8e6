"""Calls by the name of a function: ``client.call.resize(request)``."""

from collections.abc import Callable
from functools import partial
from types import MethodType
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar, overload

Owner = TypeVar("Owner")
P = ParamSpec("P")
R = TypeVar("R")


def _wrong_arguments(name: str, arguments: tuple[Any, ...]) -> TypeError:
    """Return the error for a call of ``name`` without a payload, or with several."""
    what = "an iterable of payloads" if name.partition(".")[0] == "map" else "one payload"
    if arguments and callable(arguments[0]):
        return TypeError(
            f"{name}() takes {what} and no function: the cluster has its functions already"
        )
    return TypeError(
        f"{name}() takes {what}: pass a list or a dict as a payload of several values, "
        "or None as an empty one"
    )


class _NamedCall(partial[R]):
    """A client's method bound to one function of the cluster, such as ``client.call.resize``. It is
    a ``partial``, so that ``inspect`` can see whether it is async."""

    def __call__(self, /, *arguments: Any, **options: Any) -> R:
        if len(arguments) != 1 and (arguments or not options.keys() & {"payload", "payloads"}):
            raise _wrong_arguments(f"{self.func.__name__}.{self.keywords['route']}", arguments)
        return self.func(*arguments, **(self.keywords | options))


class BoundCall(Generic[P, R]):
    """A client's method such as ``call``. Its attributes call the cluster's functions by name."""

    __slots__ = ("__wrapped__", "_check")

    def __init__(self, method: Callable[P, R], check: Callable[[Any, str], None] | None) -> None:
        self.__wrapped__ = method
        self._check = check

    def __call__(self, *arguments: P.args, **options: P.kwargs) -> R:
        if len(arguments) > 1:
            raise _wrong_arguments(self.__wrapped__.__name__, arguments)
        return self.__wrapped__(*arguments, **options)

    def __getattr__(self, name: str) -> Callable[P, R]:
        """Return the method with the route ``name``, which selects the function of that name."""
        if name.startswith("_"):  # what Python's own functions ask of a method
            found: Callable[P, R] = getattr(self.__wrapped__, name)
            return found
        if self._check is not None:
            self._check(self.__self__, name)
        return _NamedCall(self.__wrapped__, route=name)


class CallableByName(Generic[Owner, P, R]):
    """A decorator for a client's method: ``client.call.resize(…)`` then calls ``resize``."""

    def __init__(
        self,
        method: Callable[Concatenate[Owner, P], R],
        check: Callable[[Any, str], None] | None = None,
    ) -> None:
        """Wrap ``method``. ``check(client, name)`` raises an exception if the name is unusable."""
        self._method = method
        self._check = check

    @overload
    def __get__(self, client: None, kind: type[Owner]) -> Callable[Concatenate[Owner, P], R]: ...
    @overload
    def __get__(self, client: Owner, kind: type[Owner]) -> BoundCall[P, R]: ...
    def __get__(self, client: Owner | None, kind: type[Owner]) -> Any:
        if client is None:
            return self._method
        return BoundCall(MethodType(self._method, client), self._check)
