"""``ConfigError``, and the checks of an option's name and value that raise it."""

from collections.abc import Mapping, Sequence
from typing import Any

from balancer.config.value_types import SWITCH, ValueType
from balancer.system.text.printable_text import quoted, short_message
from balancer.system.text.similar_names import intended_name


class ConfigError(ValueError):
    """Raised for an invalid configuration. The message is one line that names the fix."""

    def __init__(self, text: str) -> None:
        super().__init__(short_message(text))


def read_value(kind: ValueType, value: object, source: str) -> Any:
    """Parse an option's value, given as text or as a TOML value. Raise ConfigError if it is
    invalid. ``source`` begins the message, and says where the value was written."""
    if isinstance(value, bool):
        if kind is not SWITCH:
            raise ConfigError(
                f"{source}: this option is not a switch; write a value, not {str(value).lower()}"
            )
        return value
    if not isinstance(value, str | int | float):
        raise ConfigError(f"{source}: write a string or a number")
    try:
        return kind.read(str(value))
    except ValueError as error:
        problem = str(error).replace(repr(str(value)), quoted(str(value)))
        raise ConfigError(f"{source}: {problem}") from None


def read_all(kind: ValueType, values: object, source: str) -> tuple[Any, ...]:
    if not isinstance(values, list | tuple) or not all(isinstance(value, str) for value in values):
        raise ConfigError(f'{source}: write a list of strings, like ["…", "…"]')
    return tuple(read_value(kind, value, source) for value in values)


def check_keys(source: str, table: Mapping[str, Any], known: Sequence[str]) -> None:
    for key in table:
        if key not in known:
            nearest = intended_name(key, known)
            hint = f"did you mean {nearest!r}?" if nearest else f"write one of {', '.join(known)}"
            raise ConfigError(f"{source}: unknown option {quoted(key)}; {hint}")
