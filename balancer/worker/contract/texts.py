"""Read the texts of a form, a query or a command line by their annotations.

Such a text cannot express that it is a number, JSON, or a list with one item. So the annotation
decides that. A text that has no reading stays as it is, and pydantic converts or refuses it.
"""

from collections.abc import Callable
from contextlib import suppress
from enum import EnumType
from functools import lru_cache
from inspect import Parameter
from types import NoneType
from typing import Any, Literal, Union

from balancer.protocol.bodies.json_text import decode_json, read_json
from balancer.protocol.bodies.parts import Part, by_name
from balancer.system.text.printable_text import quoted
from balancer.worker.contract.expected import Expected
from balancer.worker.contract.plain_types import Test, test_for
from balancer.worker.loading.type_hints import has_own_reader

_BOOLEANS = dict.fromkeys(("true", "on", "yes", "1", "t", "y"), True)
_BOOLEANS |= dict.fromkeys(("false", "off", "no", "0", "f", "n"), False)
"""The words that are accepted for a ``bool``. They are the same that pydantic accepts."""
_BY_DEFAULT = {bool: Expected("", bool), **dict.fromkeys((int, float), Expected("", int | float))}
"""How a text is read for a parameter without an annotation, by the type of its default. Any other
text is kept, because a default does not rule out other types: ``width=128`` may accept "auto"."""
_FIELD_BYTES_MAX = 100
"""The largest file that may be a number. Some libraries send every field as a file, as ``requests``
does with ``files={"width": "5"}``."""


def values_of(
    parts: list[Part], expected_for: Callable[[str], Expected], *, are_arguments: bool
) -> dict[str, Any]:
    """Return the values of a form's parts by name, without the inputs that the user left empty.
    Unless the parts are arguments, their numbers stay texts, which a model's validators expect."""
    found = {}
    for name, group in by_name(parts).items():
        whole = expected_for(name)
        kept = [part for part in group if part.content or part.has_file or _takes_empty(whole.part)]
        if values := [_value_of(part, whole.part, are_arguments) for part in kept]:
            found[name] = values if whole.is_list or len(values) > 1 else values[0]
    return found


def _takes_empty(expected: Expected) -> bool:
    return _test_for_readings(expected)("") or expected.kinds == [Any]


def _value_of(part: Part, expected: Expected, is_argument: bool) -> Any:
    if _takes_only_json(expected):
        return decode_json(part.content, f"the field {quoted(part.name)}")
    is_kept = part.is_bytes and (Any in expected.kinds or has_own_reader(expected.hint))
    if is_kept and _default_type(expected) and len(part.content) <= _FIELD_BYTES_MAX:
        value = read_text(part.content.decode(errors="replace"), expected)
        return part.content if type(value) is str else value
    if is_kept or expected.kinds == [bytes] or (part.is_bytes and bytes in expected.kinds):
        return part.content
    return read_text(part.text(), expected) if is_argument else part.text()


def _takes_only_json(expected: Expected) -> bool:
    maps = len(expected.classes) + expected.kinds.count(dict)
    return (expected.is_list or 0 < maps == len(expected.kinds)) and not has_own_reader(
        expected.hint
    )


def read_word(expected: Expected, word: str) -> Any:
    """Return a word of the command line as an argument. Without an annotation or a default that is
    a text, it is read as JSON if possible."""
    value = read_text(word, expected)
    if value is word and expected.hint is Any and type(expected.default) is not str:
        with suppress(ValueError, RecursionError):
            return read_json(word)
    return value


def read_text(text: str, expected: Expected) -> Any:
    """Return a text as the number, the boolean or the JSON value that is expected."""
    expected = _default_type(expected) or expected
    fits = _test_for_readings(expected)
    if fits(text) or has_own_reader(expected.hint):
        return text
    for read in (float if expected.kinds == [float] else int), float, _boolean, read_json:
        with suppress(ValueError, KeyError, RecursionError):
            value = read(text)
            if fits(value) or (type(value) in (dict, list) and _may_be_nested(expected)):
                return value
    return text


def _boolean(text: str) -> bool:
    return _BOOLEANS[text.strip().lower()]


def _default_type(expected: Expected) -> Expected | None:
    return _BY_DEFAULT.get(type(expected.default)) if expected.written is Parameter.empty else None


def _may_be_nested(expected: Expected) -> bool:
    return expected.may_be_map or any(Expected("", one).is_list for one in expected.choices)


@lru_cache(maxsize=1024)
def _test_for_readings(expected: Expected) -> Test:
    """Return a test for the plain values of a type, without pydantic's rules for them."""
    plain = [*map(_plain_choice, expected.choices)]
    return test_for(Union[*plain, NoneType] if expected.fits(None) else Union[*plain])


def _plain_choice(hint: Any) -> Any:
    is_enum = isinstance(hint, EnumType)
    return Literal[*[member.value for member in hint]] if is_enum else hint
