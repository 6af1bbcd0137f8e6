"""Make a pydantic model sendable if its ``model_dump()`` has parts such as URLs or IP addresses.

pydantic's mode "json" converts these parts. But that mode also turns dates and bytes into strings,
and refuses arrays and bytes that are not UTF-8. So only the parts that cannot be sent otherwise are
taken from the JSON dump. If converting just these parts fails, the whole model is dumped in that
mode. That happens if ``model_dump()`` raises, or if a custom serializer puts an unsendable field in
a different place in JSON mode than in Python mode. If a model with such a serializer also has bytes
that are not UTF-8, it has no JSON form, and the serializer's JSON mode is not used.
"""

import sys
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

Unsent = dict[Any, Any] | bool
"""Which parts of a value cannot be sent. True means the whole value, and False means nothing. A
dict has an ``Unsent`` for each key or index under which something cannot be sent. The argument
``include`` of ``model_dump`` has the same format.
"""

_SEQUENCES = (list, tuple, deque)
_NO_JSON = object()
"""Stands for the JSON form of a value if the model could not give one."""


def sendable_dump(model: Any, can_send: Callable[[Any], bool]) -> Any:
    """Return the model's ``model_dump()``, with the JSON form of each part that cannot be sent.
    It may raise any exception, because it runs the model's serializers."""
    try:
        dump = model.model_dump()
    # This happens for a set of models, for example: each becomes a dict, which a set cannot hold.
    except Exception:
        return model.model_dump(mode="json")
    parts = _Parts(can_send)
    unsent = parts.unsent_in(dump)
    with suppress(Exception):
        # ``include`` takes the names of fields, but ``dump`` may have their aliases.
        include = parts.unsent_in(model.model_dump(by_alias=False))
        return parts.replaced(dump, unsent, model.model_dump(mode="json", include=include))
    # Converting only the unsendable parts has failed: a custom serializer may ignore ``include``,
    # need all fields, or rearrange them. Convert the whole model instead.
    try:
        whole = model.model_dump(mode="json")
    except Exception:
        return parts.replaced(dump, unsent, _NO_JSON)
    with suppress(Exception):
        return parts.replaced(dump, unsent, whole)
    return whole


class _Parts:
    """Finds and replaces the parts of a model's dump that cannot be sent."""

    def __init__(self, can_send: Callable[[Any], bool]) -> None:
        self._can_send = can_send

    def unsent_in(self, value: Any) -> Unsent:
        if self._can_send(value):
            return False
        if not isinstance(value, (dict, *_SEQUENCES)):
            return True
        pairs = value.items() if isinstance(value, dict) else enumerate(value)
        found = {key: unsent for key, item in pairs if (unsent := self._unsent_at(key, item))}
        if isinstance(value, _SEQUENCES) and [*found.values()].count(True) == len(value):
            # No item can be sent, so replace the sequence as a whole. Its JSON form then need not
            # be a list.
            return True
        return found

    def _unsent_at(self, key: Any, item: Any) -> Unsent:
        return self.unsent_in(item) or not self._can_send(key)

    def replaced(self, value: Any, unsent: Unsent, json: Any) -> Any:
        """Return the value with the parts that ``unsent`` marks replaced by their JSON form.

        ``json`` is the JSON form of either just these parts or the whole value. Raise an exception
        if its structure does not match the value.
        """
        if not isinstance(unsent, dict):
            if self._can_send(value):  # only its key cannot be sent
                return value
            return _default_json(value) if json is _NO_JSON else json
        if isinstance(value, dict):
            return dict(self._replaced_pairs(value, unsent, json))
        items = list(value)
        if json is _NO_JSON:
            json = [_NO_JSON] * len(items)
        if not isinstance(json, list):
            raise TypeError("the JSON form is not a list")
        indexes = range(len(items)) if len(json) == len(items) else unsent
        for index, part in zip(indexes, json, strict=True):
            if index in unsent:
                items[index] = self.replaced(items[index], unsent[index], part)
        return items

    def _replaced_pairs(
        self, value: dict[Any, Any], unsent: dict[Any, Any], json: Any
    ) -> Iterator[tuple[Any, Any]]:
        for key, item in value.items():
            if key not in unsent:
                yield key, item
                continue
            text = key if type(key) is str else next(iter(_default_json({key: None})))
            part = json if json is _NO_JSON else json[text]
            yield key if self._can_send(key) else text, self.replaced(item, unsent[key], part)


def _default_json(value: Any) -> Any:
    """Return the JSON form that pydantic has for a value outside any model. If it has none, return
    the value, so that the later error about the unsendable value can say where in the payload it
    is."""
    # An iterator is not converted, because an earlier dump may have used up its items.
    if not isinstance(value, Iterator):
        with suppress(Exception):
            return sys.modules["pydantic_core"].to_jsonable_python(value)
    return value
