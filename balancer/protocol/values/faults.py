"""Find the part of a value that cannot be sent, because msgpack does not say where it is.

This is the only walk through a value in Python, and it runs only after an error.
"""

import reprlib
from collections.abc import Iterator
from itertools import chain, repeat
from typing import Any

from balancer.protocol.values.budget import Packable
from balancer.protocol.values.nesting import LEVELS_MAX, TOO_DEEP
from balancer.protocol.values.registry import NATIVE
from balancer.protocol.values.rows import Output
from balancer.protocol.values.unsendable import Unsendable, refusal_of

_IN_FORM, _KEY = object(), object()
"""The steps to a part of a form, and to a key of a dict. A path does not show them."""
_ALWAYS_SENDABLE = NATIVE - {int, str, list, dict}


def raise_fault(value: Any, trial: Output) -> None:
    """Raise Unsendable, with the place, for the first part that cannot be sent."""
    path: list[tuple[Any, Any, Iterator[Any]]] = [(_IN_FORM, None, iter([(_IN_FORM, value)]))]
    """The open containers, each with the step to it and its remaining parts."""
    opened: set[int] = set()
    while path:
        for step, part in path[-1][2]:
            if _is_sendable_leaf(part):
                continue
            if id(part) in opened or len(path) > LEVELS_MAX:
                raise Unsendable(TOO_DEEP, ValueError)
            try:
                path.append((step, part, _parts_of(part, trial)))
            except Unsendable as error:
                raise _with_place(error, [*path, (step, part, None)]) from error.__cause__
            opened.add(id(part))
            break
        else:
            opened.discard(id(path.pop()[1]))


def _is_sendable_leaf(value: Any) -> bool:
    if type(value) is int:
        return -(2**63) <= value < 2**64
    if type(value) is str:
        return value.isascii() or value == value.encode(errors="replace").decode()
    return type(value) in _ALWAYS_SENDABLE or isinstance(value, Packable)


def _parts_of(value: Any, trial: Output) -> Iterator[tuple[Any, Any]]:
    if type(value) is dict:
        return chain(zip(repeat(_KEY), value), value.items())
    if type(value) in (list, tuple):
        return enumerate(value)
    if type(value) in (int, str):
        raise refusal_of(value)
    tag, write, _ = trial.kind_of(type(value))
    form = write(value, trial)
    return zip(repeat(_IN_FORM), [form] if tag is None else form)


def _with_place(error: Unsendable, path: list[Any]) -> Unsendable:
    steps, problem = [], error.problem
    for step, part, _ in path:
        if step is _KEY:
            problem = f"the key {reprlib.repr(part)}: {problem}"
            break
        if step is not _IN_FORM:
            steps.append(step)
    placed = Unsendable(problem, error.kind)
    placed.steps = steps
    return placed
