"""Rebuild the models and dataclasses in a request to a handler with ``validate=True``.

Each is validated, and accepted only if it then still has the values that were sent. So no validator
converts a value twice. Putting the sent value back instead would let a caller skip the validator.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache, partial
from typing import Any

import pydantic
from pydantic_core import SchemaValidator

from balancer.protocol.values.classes import has_fields, module_of, short_name
from balancer.protocol.values.models import nodes_of, own_values
from balancer.protocol.values.payloads import is_same, pack_value
from balancer.protocol.values.rows import checked
from balancer.protocol.values.writer import Writer
from balancer.protocol.wire.encoding import WireError
from balancer.system.text.printable_text import excerpt

CONFIG = pydantic.ConfigDict(arbitrary_types_allowed=True)
"""The configuration for pydantic. It allows annotations with classes that pydantic does not know,
such as arrays. An argument must then be an instance of that class."""
_SEND_A_DICT = "send the input as a dict"
_COLLECTIONS = ("list", "tuple", "set", "frozenset", "dict")


def failing_fast(schema: Any) -> SchemaValidator:
    """Return a validator that stops at the first wrong item of each collection. An error for each
    item would take a hundred times the memory of the request."""

    def copy(part: Any) -> Any:
        if type(part) in (list, tuple):
            return type(part)(map(copy, part))
        if type(part) is not dict:
            return part
        kind = part.get("type")
        part = {key: one if key == "default" == kind else copy(one) for key, one in part.items()}
        if kind == "dataclass" and _has_further_rules(part):
            return part | {"revalidate_instances": "always"}
        return part | {"fail_fast": True} if kind in _COLLECTIONS else part

    # Without the private option, each model inside the schema would keep its own validator.
    return SchemaValidator(copy(schema), _use_prebuilt=False)


def _has_further_rules(node: dict[str, Any]) -> bool:
    """Return True if a dataclass has type arguments, or limits from the model around it. ``Models``
    validates only against the bare class."""
    limits = [key for key in node.get("config", ()) if key.startswith(("str", "allow_inf_nan"))]
    return bool(limits or node.get("generic_origin"))


class Models:
    """The models and dataclasses that a handler's annotations name, and their subclasses. No other
    is ever built, because a model's validators can import modules or read files."""

    def __init__(self, schema: Any) -> None:
        self._by_name: dict[str, set[type]] = {}
        self._add(schema)

    def _add(self, schema: Any) -> None:
        nodes = [one for one in nodes_of(schema) if one.get("type") in ("model", "dataclass")]
        waiting = [one["cls"] for one in nodes if "cls" in one]
        for cls in waiting:
            if cls not in (known := self._by_name.setdefault(short_name(cls.__qualname__), set())):
                known.add(cls)
                waiting += cls.__subclasses__() if has_fields(cls) else ()
                self._add(getattr(cls, "__pydantic_core_schema__", None))

    def reader_for(self, module: str, path: str, bases: list[str]) -> Callable[..., Any] | None:
        """Return the function that rebuilds an object of the sender's class. Return None if the
        annotations name neither that class nor a base, so that the object stands for a dict."""
        found = [*self._by_name.get(short_name(path), ())]
        if len(found) > 1:
            named = {(module_of(one), one.__qualname__): one for one in found}
            exact = named.get((module, path)) or named.get((module, path.partition("[")[0]))
            found = [exact] if exact else []
        if len(found) == 1:
            return partial(_validated, found[0])
        if not self._by_name.keys().isdisjoint([short_name(path), *bases]):
            raise WireError(
                f"the worker cannot tell which class {module}.{path} is; import it at the top of "
                "the handler's module, or send a dict"
            )
        return None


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


def _validated(cls: Any, _: Any, dump: Any, unset: Any = (), own: Any = None) -> Any:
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
    if problems:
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
