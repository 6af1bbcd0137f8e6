"""Rebuild the models in a Python caller's request, and with ``validate=True`` its dataclasses.

With that option, each is validated, and accepted only if it then still has the values that were
sent. So no validator converts a value twice. Putting the sent value back instead, as happens
without the option, lets a caller skip the validator.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any

import pydantic
from pydantic_core import SchemaValidator

from balancer.protocol.values.models import is_model, nodes_of, own_values
from balancer.protocol.values.payloads import is_same, pack_value
from balancer.protocol.values.rows import checked
from balancer.protocol.values.writer import Writer
from balancer.protocol.wire.encoding import WireError
from balancer.system.text.printable_text import excerpt
from balancer.worker.contract.plain_types import simplified

CONFIG = pydantic.ConfigDict(arbitrary_types_allowed=True)
"""The configuration for pydantic. It allows annotations with classes that pydantic does not know,
such as arrays. An argument must then be an instance of that class."""
_SEND_A_DICT = "send the input as a dict"
_COLLECTIONS = ("list", "tuple", "set", "frozenset", "dict")


def failing_fast(schema: Any, *, is_lenient: bool = False) -> SchemaValidator:
    """Return a validator that stops at the first wrong item of each collection. An error for each
    item would take a hundred times the memory of the request. With ``is_lenient``, it leaves alone
    what a function without ``validate=True`` gets unchanged."""

    def copy(part: Any) -> Any:
        if type(part) in (list, tuple):
            return type(part)(map(copy, part))
        if type(part) is not dict:
            return part
        kind = part.get("type")
        part = {key: one if key == "default" == kind else copy(one) for key, one in part.items()}
        if is_lenient:
            part = _lenient(part)
            kind = part.get("type")
        if kind == "dataclass" and _has_further_rules(part):
            return part | {"revalidate_instances": "always"}
        return part | {"fail_fast": True} if kind in _COLLECTIONS else part

    # Without the private option, each model inside the schema would keep its own validator.
    return SchemaValidator(copy(schema), _use_prebuilt=False)


def _lenient(node: dict[str, Any]) -> dict[str, Any]:
    match node:
        case {"type": "is-instance", "cls": cls} if (
            simplified(cls) is not cls and cls is not Sequence
        ):
            return {"type": "any"}
        case {"type": "typed-dict"} if node.get("extra_behavior") != "forbid":
            return node | {"extra_behavior": "allow"}  # pydantic would drop the other keys
        case {"type": "generator"}:  # pydantic would make an iterator, even of a text
            return node | {"type": "list"}
    return node


def _has_further_rules(node: dict[str, Any]) -> bool:
    """Return True if a dataclass has type arguments, or limits from the model around it. ``Models``
    validates only against the bare class."""
    limits = [key for key in node.get("config", ()) if key.startswith(("str", "allow_inf_nan"))]
    return bool(limits or node.get("generic_origin"))


@lru_cache(1024)
def _validator_of(cls: Any) -> tuple[SchemaValidator, bool, dict[str, Any]]:
    """Return the validator, whether it may change values, and the defaults of the fields."""
    # pydantic takes a configuration only for a type that has none of its own, such as this tuple.
    schema = pydantic.TypeAdapter(tuple[cls], config=CONFIG).core_schema
    may_change = any(
        str(node.get("type")).startswith("function-")
        or node.get("post_init")
        or node.get("custom_init")
        or node.get("init") is False
        for node in nodes_of(schema)
    )
    fields = getattr(cls, "__pydantic_fields__", {})
    defaults = {
        name: one.default_factory() if one.default_factory in (list, dict, set) else one.default
        for name, one in fields.items()
    }
    return failing_fast(schema), may_change, defaults


def rebuilt_model(cls: Any, reader: Any, *form: Any) -> Any:
    """Return a model with the values that were sent, whatever its validators make of them. They
    still run, because they restore the fields that cannot be sent as they are, such as a URL."""
    return validated(cls, reader, *form, is_trusted=True)


def validated(
    cls: Any, _: Any, dump: Any, unset: Any = (), own: Any = None, *, is_trusted: bool = False
) -> Any:
    """Return the object of this class whose form was sent, or raise WireError."""
    validator, may_change, defaults = _validator_of(cls)
    sent = checked(dict, dump if own is None else own)
    given = sent.copy()
    for name in unset:  # pydantic does not validate a default
        with suppress(KeyError, ValueError):
            if type(given[name]) is type(defaults[name]) and given[name] == defaults[name]:
                del given[name]
    # Pack the values before a validator can change them in place.
    before = {name: pack_value(one, True) for name, one in sent.items()} if may_change else {}
    value, problems = _attempt(cls, validator, given, before)
    if problems and own is not None and may_change:  # a serializer may undo what a validator does
        dumped = {"root": dump} if cls.__pydantic_root_model__ else dump
        given |= {name: dumped[name] for name in problems if name in dumped}
        value, remaining = _attempt(cls, validator, given, before)
        problems = remaining and problems
    if problems and is_trusted:
        if value is None:
            value = cls.model_construct(**sent) if is_model(cls) else object.__new__(cls)
            problems = dict.fromkeys(sent.keys() & defaults.keys(), "")
        for name in problems:
            object.__setattr__(value, name, sent[name])
    elif problems:
        raise WireError("; ".join(problems.values()))
    if isinstance(value, pydantic.BaseModel):
        value.__pydantic_fields_set__.update(sent.keys() & defaults.keys())
        value.__pydantic_fields_set__.difference_update(unset)
    return value


def _attempt(
    cls: Any, validator: SchemaValidator, given: dict[str, Any], before: dict[str, bytes]
) -> tuple[Any, dict[Any, str]]:
    """Return the validated object, and a problem for each field that is wrong or has changed."""
    is_root = getattr(cls, "__pydantic_root_model__", False)
    data = given["root"] if is_root else given.copy()
    try:
        (value,) = validator.validate_python((data,), by_name=True, by_alias=False)
    except pydantic.ValidationError as error:
        problems = {}
        for one in error.errors(include_url=False, include_input=False):
            place = ["root"] * is_root + [*map(str, one["loc"][1:])]
            path = ".".join([cls.__name__, *map(excerpt, place)])
            problems[place[0] if place else ""] = f"{path}: {one['msg']}"
        return None, problems
    except Exception as error:  # for example, a validator expects a dict in place of an inner model
        return None, {"": f"validating {cls.__name__} raised {error!r:.150}; {_SEND_A_DICT}"}
    problem = f"validation would convert this field again; {_SEND_A_DICT}"
    return value, {
        name: f"{cls.__name__}.{name}: {problem}"
        for name, one in (own_values(value, Writer(True)) if before else {}).items()
        if name in before and not is_same(before[name], pack_value(one, True))
    }
