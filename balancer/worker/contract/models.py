"""Find the class for each model and dataclass in a Python caller's request."""

from collections.abc import Callable
from functools import cached_property, partial
from typing import Any

from balancer.protocol.values.classes import dataclass_reader, module_of, short_name
from balancer.protocol.wire.encoding import WireError
from balancer.worker.contract.plain_types import classes_in
lazy from balancer.worker.contract.validated_models import rebuilt_model, validated


class Models:
    """The models and dataclasses that a handler's annotations name, and their subclasses. No other
    is ever built, because a model's validators can import modules or read files."""

    def __init__(self, hints: list[Any], validates: bool) -> None:
        self._hints = hints
        self.validates = validates

    @cached_property
    def _by_name(self) -> dict[str, set[type]]:
        by_name: dict[str, set[type]] = {}
        waiting = classes_in(self._hints)
        for cls in waiting:
            if cls not in (known := by_name.setdefault(short_name(cls.__qualname__), set())):
                known.add(cls)
                waiting += classes_in(cls.__subclasses__())
        return by_name

    def reader_for(self, module: str, path: str, bases: list[str]) -> Callable[..., Any] | None:
        """Return the function that rebuilds an object of the sender's class. Return None if the
        annotations name neither that class nor a base, so that the object stands for a dict."""
        found = [*self._by_name.get(short_name(path), ())]
        if len(found) > 1:
            named = {(module_of(one), one.__qualname__): one for one in found}
            exact = named.get((module, path)) or named.get((module, path.partition("[")[0]))
            found = [exact] if exact else []
        if len(found) == 1:
            return self._reader_of(found[0])
        if not self._by_name.keys().isdisjoint([short_name(path), *bases]):
            raise WireError(
                f"the worker cannot tell which class {module}.{path} is; import it at the top of "
                "the handler's module, or send a dict"
            )
        return None

    def _reader_of(self, cls: type) -> Callable[..., Any]:
        if self.validates:
            return partial(validated, cls)
        is_of_pydantic = hasattr(cls, "__pydantic_fields__")
        return partial(rebuilt_model, cls) if is_of_pydantic else dataclass_reader(cls)
