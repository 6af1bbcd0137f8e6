"""The decorator ``record``: a dataclass for events and actions that is cheap to define and
create."""

from dataclasses import dataclass, fields
from typing import Any, dataclass_transform


@dataclass_transform(frozen_default=True)
def record[Record](cls: type[Record]) -> type[Record]:
    """Turn a class into a fast dataclass with slots, which only type checkers see as frozen.

    At run time the class is not frozen, because a frozen record takes three times as long to
    create, which adds some microseconds to each request. Comparison, hash and repr come from the
    generic functions below. If ``dataclass`` generated their code for each class, the balancer
    would start 20 ms later.
    """
    made = dataclass(slots=True, eq=False, repr=False)(cls)
    names = [field.name for field in fields(made)]  # type: ignore[arg-type]  # it is a dataclass now
    compared = [field.name for field in fields(made) if field.compare]  # type: ignore[arg-type]

    def key(self: Record) -> tuple[Any, ...]:
        return tuple([getattr(self, name) for name in compared])

    def is_equal(self: Record, other: object) -> bool:
        return type(other) is made and key(self) == key(other)

    def hash_of(self: Record) -> int:
        return hash((made, key(self)))

    def show(self: Record) -> str:
        shown = (f"{name}={getattr(self, name)!r}" for name in names)
        return f"{made.__name__}({', '.join(shown)})"

    for name, method in {"__eq__": is_equal, "__hash__": hash_of, "__repr__": show}.items():
        setattr(made, name, method)
    return made
