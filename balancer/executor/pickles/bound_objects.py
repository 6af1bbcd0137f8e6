"""Give each call of a ``map`` its own copy of what is bound to a function that has come by value.

*Bound* are the arguments of a ``partial``, the object of a method, and the variables and defaults
of a lambda or a local function. Code, classes and globals stay as the worker has loaded them.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cached_property, partial
from pathlib import PosixPath
from types import CellType, FunctionType, ModuleType, NoneType
from typing import Any

from balancer.executor.pickles.name_or_value import Sender
from balancer.executor.pickles.pickling import (
    DEFINITIONS,
    equals_only_itself,
    loads_sharing,
    message_of,
    parts_of,
)
from balancer.executor.pickles.used_globals import parts_in
from balancer.executor.pickles.value_pickler import ValuePickler
from balancer.system.used_names import instructions_in, variables_in

_CONSTANTS = {NoneType, bool, int, float, complex, str, bytes, range, PosixPath}


class BoundObjects:
    """The function of a ``map``, and the objects in it that equal only themselves."""

    def __init__(self, objects: list[Any], global_values: Iterable[Any]) -> None:
        self._objects, self._global_values = objects, [*global_values]
        self._shared: list[Any] = []
        """What a copy shares with its original."""
        self._places: dict[int, int] = {}
        self._copied: dict[int, Any] = {}
        self._message = None
        if not self._is_constant(objects[0], depth=4):
            # This object comes second, so that it is pickled when the copied objects are known.
            self._message = message_of(parts_of(self._new_pickler, (objects[0], self)))

    def for_call(self) -> Callable[[int], Any]:
        """Return one call's look-up of the objects by their place."""
        if self._message is None:
            return self._objects.__getitem__
        _, copies = loads_sharing(self._message, self._shared)
        return lambda place: copies.get(place, self._objects[place])

    def _is_constant(self, value: Any, depth: int) -> bool:
        """Return True if no call can change the value, so that a copy would only cost time."""
        kind = type(value)
        if kind in _CONSTANTS:
            return True
        if kind is partial:
            parts = [value.func, *value.args, *value.keywords.values()]
        elif _is_local(value) and not _assigns_variables(value):
            parts = [*variables_in(value).values()]
        elif kind in (tuple, frozenset):
            parts = value
        else:
            return self._is_shared(value)
        return depth > 0 and all(self._is_constant(part, depth - 1) for part in parts)

    def _is_shared(self, value: Any) -> bool:
        kind = type(value)
        if not _is_local(value) and (
            kind is object or issubclass(kind, (*DEFINITIONS, ModuleType))
        ):
            return True
        # A call could tell a copy from the object that it finds in a global.
        return equals_only_itself(value) and id(value) in self._ids_in_globals

    @cached_property
    def _ids_in_globals(self) -> set[int]:
        return {id(one) for one in parts_in(self._global_values) if equals_only_itself(one)}

    # --- pickling the copy ------------------------------------------------------------------------

    def _new_pickler(self, file: Any, take_buffer: Any) -> ValuePickler:
        pickler = ValuePickler(file, take_buffer, Sender())
        pickler.references, pickler.persistent_id = self, self._place_of
        return pickler

    def reduce(self, value: Any, _: Any) -> Any:
        """Return how to pickle a value, or None for the usual way."""
        if value is self:
            places = enumerate(self._objects)
            return dict, ({place: one for place, one in places if id(one) in self._copied},)
        self._copied[id(value)] = value
        if type(value) is not FunctionType:
            return None
        # The variables are set afterwards, because they may contain the function itself.
        variables = {}
        for place, cell in enumerate(value.__closure__ or ()):
            with suppress(ValueError):  # It has no value yet.
                variables[place] = cell.cell_contents
        state = variables, value.__defaults__, value.__kwdefaults__, vars(value)
        self._share(make := partial(_unbound, value))
        return make, (), state, None, None, _bind

    def _place_of(self, value: Any) -> int | None:
        if type(value) in _CONSTANTS:
            return None
        if id(value) not in self._places and self._is_shared(value):
            self._share(value)
        return self._places.get(id(value))

    def _share(self, value: Any) -> None:
        self._places[id(value)] = len(self._shared)
        self._shared.append(value)


def _is_local(value: Any) -> bool:
    return type(value) is FunctionType and "<" in value.__qualname__


def _assigns_variables(function: FunctionType) -> bool:
    code = function.__code__
    steps = (one for one in instructions_in(code) if one.opname in ("STORE_DEREF", "DELETE_DEREF"))
    return any(step.argval in code.co_freevars for step in steps)


def _unbound(old: FunctionType) -> FunctionType:
    cells = tuple(CellType() for _ in old.__closure__ or ())
    function = FunctionType(old.__code__, old.__globals__, old.__name__, None, cells)
    function.__qualname__, function.__doc__ = old.__qualname__, old.__doc__
    return function


def _bind(function: Any, state: Any) -> None:
    variables, function.__defaults__, function.__kwdefaults__, function.__dict__ = state
    for place, value in variables.items():
        function.__closure__[place].cell_contents = value
