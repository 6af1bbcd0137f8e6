"""Write pydantic models and secrets. A worker rebuilds models in ``validated_models.py``.

A model's *dump* is what ``model_dump()`` returns. A result has only the dump, so that excluded
fields and secrets stay hidden. A request also has the names of the unset fields, and the fields'
*own values* if they may differ from the dump.
"""

import dataclasses
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from functools import cache, lru_cache, reduce
from operator import getitem
from typing import Any, NoReturn

from balancer.protocol.values import arrays
from balancer.protocol.values.registry import NATIVE
from balancer.protocol.values.rows import Output, Row, encoded, library, refuse
from balancer.protocol.values.tabular import tables
from balancer.protocol.values.unsendable import refusal_of
from balancer.protocol.wire.encoding import WireError

_OWN_DUMP = {
    *("serialization", "serialization_exclude", "serialization_exclude_if"),
    *("computed_fields", "serialize_by_alias", "root_model"),
}
"""The keys by which a part of pydantic's schema changes the dump."""


def is_model(cls: type) -> bool:
    return hasattr(cls, "__pydantic_fields__") and hasattr(cls, "model_dump")


def nodes_of(schema: Any) -> Iterator[dict[str, Any]]:
    """Yield each dict in pydantic's schema, but none in the default value of a field."""
    if type(schema) is dict:
        yield schema
        schema = [one for key, one in schema.items() if not key == "default" == schema.get("type")]
    if type(schema) in (list, tuple):
        for part in schema:
            yield from nodes_of(part)


@lru_cache(1024)
def _traits_of(cls: Any) -> tuple[bool, bool, list[type]]:
    """Return whether a model's dump may differ from its own values, whether a field may hold an
    object that cannot be sent, and the classes of the models and dataclasses inside it."""
    nodes = [*nodes_of(cls.__pydantic_core_schema__)]
    is_overridden = not cls.model_dump.__module__.startswith("pydantic.")
    has_own_dump = is_overridden or any(node.get(key) for node in nodes for key in _OWN_DUMP)
    is_open = any(node.get("type") in ("any", "set", "generator", "fraction") for node in nodes)
    classes = [one.get("cls", cls) for one in nodes if one.get("type") in ("model", "dataclass")]
    return has_own_dump, has_own_dump or is_open, [one for one in classes if one is not cls]


def write_model(model: Any, writer: Output) -> tuple[Any, ...]:
    cls: Any = type(model)
    has_own_dump, is_open, classes = _traits_of(cls)
    if not writer.is_request:
        return (_dump(model, writer) if is_open else encoded(_usual_dump, model),)
    unset = [*cls.__pydantic_fields__.keys() - model.__pydantic_fields_set__]
    own = own_values(model, writer)
    # A dump leaves out the fields that a subclass adds to the declared class of a field.
    has_own_dump = has_own_dump or any(map(type.__subclasses__, classes))
    return (_dump(model, writer), unset, own) if has_own_dump else (own, unset)


def _usual_dump(model: Any) -> Any:
    """Return the dump of a model that does not change it. ``model_dump`` takes half as long again,
    to pass on its many options."""
    return model.__pydantic_serializer__.to_python(model, by_alias=False)


def own_values(value: Any, writer: Output) -> dict[str, Any]:
    """Return the fields of a model or a dataclass. One that cannot be sent has its dumped value,
    or is left out if the model excludes it."""
    cls: Any = type(value)
    if not is_model(cls):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(cls)}
    own: dict[str, Any] = value.__dict__ | (value.__pydantic_extra__ or {})
    for name in value.__dict__.keys() - cls.__pydantic_fields__.keys():  # a cached property
        del own[name]
    if _traits_of(cls)[1] and (odd := [name for name in own if not _can_send(own[name], writer)]):
        dump = _dump(value, writer, by_alias=False)
        dumped = {"root": dump} if cls.__pydantic_root_model__ else dump
        excluded = {name for name, field in cls.__pydantic_fields__.items() if field.exclude}
        own = {name: own[name] for name in own if name not in excluded.intersection(odd)}
        own |= {name: dumped[name] for name in odd if name in dumped}
    return own


def _can_send(value: Any, writer: Output, *doubtful: Any) -> bool:
    """Return False if a part of the value has a row that refuses it, or one of ``doubtful``."""
    if type(value) in (dict, list, tuple, set, frozenset, deque):
        parts = [*value, *value.values()] if type(value) is dict else value
        return all(_can_send(part, writer, *doubtful) for part in parts)
    refused = refuse, arrays.write_tensor if writer.is_request else _write_secret, *doubtful
    return type(value) in NATIVE or writer.kind_of(type(value))[1] not in refused


def _dump(model: Any, writer: Output, **options: Any) -> Any:
    """Return the dump, with the JSON form of each part that cannot be sent, such as a URL. For a
    table, too, the model's own JSON form comes first. The JSON form of the whole model would turn
    dates and bytes into strings."""

    fields = type(model).__pydantic_fields__.items()
    names = {key: name for name, one in fields for key in (one.serialization_alias or name, name)}

    @cache
    def as_json(name: str | None) -> Any:
        """Return the JSON form of one field, or of the whole model for None."""
        with suppress(Exception):  # for example, bytes are not UTF-8
            return model.model_dump(mode="json", include=name and {name}, **options)

    def sendable(part: Any, *steps: Any) -> Any:
        if _can_send(part, writer, tables.write_frame, tables.write_series):
            return part
        if type(part) is dict:
            keys = [key if _can_send(key, writer) else str(key) for key in part]
            pairs = zip(keys, part.values(), strict=True)
            return {key: sendable(one, *steps, key) for key, one in pairs}
        if type(part) in (list, tuple, deque):
            return type(part)(sendable(one, *steps, at) for at, one in enumerate(part))
        with suppress(LookupError, TypeError):
            return reduce(getitem, steps, as_json(names.get(steps[0] if steps else None)))
        with suppress(Exception):
            if not isinstance(part, Iterator):  # the JSON form above may have used up its items
                return library("pydantic_core").to_jsonable_python(part)
        return part

    def dump(one: Any) -> Any:
        try:
            return one.model_dump(**options)
        except TypeError:  # in a set of models, each would become a dict, which a set cannot hold
            return one.model_dump(mode="json", **options)

    writer.copies_arrays = True
    return sendable(encoded(dump, model))


def _write_secret(secret: Any, writer: Output) -> tuple[Any]:
    if not writer.is_request:
        raise refusal_of(secret, "send its get_secret_value()")
    return (secret.get_secret_value(),)


def _read_secret(_: Any, value: Any) -> Any:
    name = {"str": "SecretStr", "bytes": "SecretBytes"}.get(type(value).__name__, "Secret")
    return getattr(library("pydantic"), name)(value)


def _refuse_secret(*_: Any) -> NoReturn:
    raise WireError("this worker takes only plain values; send the secret's get_secret_value()")


_SECRETS = ["pydantic.SecretStr", "pydantic.SecretBytes", "pydantic.Secret"]
ROWS = [Row("pydantic.secret", _SECRETS, _write_secret, _read_secret, _refuse_secret)]
