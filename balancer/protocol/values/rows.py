"""What a row of the table of types consists of, and the steps that many rows share."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from typing import Any, NamedTuple, NoReturn, Protocol

from balancer.protocol.values.registry import Kind
from balancer.protocol.values.unsendable import Unsendable, refusal_of

INVALID = (ValueError, TypeError, LookupError, ArithmeticError, AttributeError, RecursionError)
"""What a damaged payload can cause in our own code. Any other exception is a signal handler's."""
ANY_FAULT = (Exception, SystemExit)
"""What a damaged payload can cause in a library or in the user's code."""


def first_part(_: Any, plain: Any, *details: Any) -> Any:
    return plain


class Output(Protocol):
    """What a row may use of the writer. ``writer.py`` explains each member."""

    copies_arrays: bool
    is_plain: bool
    is_request: bool
    is_trial: bool

    def kind_of(self, cls: type) -> Kind: ...

    def memory(self, array: Any) -> Any: ...

    def raise_fault(self, value: Any) -> None: ...


class Row(NamedTuple):
    """How the objects of some classes are sent. A *form* is the values that stand for an object."""

    name: str
    """The name in the tag. If it begins with a library's name and a dot, a receiver without that
    library gets the plain form."""
    classes: Sequence[type | str]
    """A class that must not be imported is given by its package and name, as ``numpy.ndarray``."""
    write: Callable[[Any, Any], Any]
    """Takes the object and the writer, and returns the form. In a row without a name, it returns
    one value that is sent instead."""
    read: Callable[..., Any] = first_part
    """Takes the reader and the parts of the form, and returns the object."""
    plain: Callable[..., Any] = first_part
    """Takes a ``Budget`` and the parts of the form, and returns the plain form. By default, that is
    the first part."""


@dataclass(slots=True, eq=False)
class Tag:
    """What a tag is unpacked as: the function that rebuilds a value from the form."""

    name: str
    read: Callable[..., Any]
    faults: tuple[type[BaseException], ...]


@cache
def library(name: str) -> Any:
    """Return NumPy, pandas or pyarrow, or None if it is not installed."""
    with suppress(ImportError):
        return import_module(name)


def as_tuple(_: Any, items: Any, *details: Any) -> tuple[Any, ...]:
    """Return the plain form of a collection that may be the key of a dict."""
    return tuple(checked(list, items))


def checked(cls: type, value: Any) -> Any:
    """Return a part of a received form, or raise TypeError if it has another type."""
    if type(value) is not cls:
        raise TypeError(f"a {cls.__name__} was expected")
    return value


def refuse(value: Any, _: Any) -> NoReturn:
    raise refusal_of(value)


def encoded(encode: Callable[[Any], Any], value: Any) -> Any:
    """Return ``encode(value)``, which may run the user's code. Raise Unsendable if it fails."""
    try:
        return encode(value)
    except RecursionError:
        raise
    except Exception as error:
        problem = f"encoding a {type(value).__name__} raised {type(error).__name__}: {error}"
        raise Unsendable(problem, ValueError) from error
