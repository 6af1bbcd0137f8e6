"""Adapt the names and schemas in the OpenAPI document to the needs of tools that generate client
code from it."""

import re
from collections.abc import Iterable, Mapping
from itertools import chain, count
from typing import Any

_KEYWORDS_OF_SCHEMAS = {"items", "prefixItems", "additionalProperties", "anyOf", "oneOf", "allOf"}
_KEYWORDS_OF_NAMED_SCHEMAS = {"properties", "patternProperties"}


def operation_ids(paths: Iterable[str]) -> dict[str, str]:
    """Return an OpenAPI ``operationId`` for each URL path: the path's words joined by underscores,
    or "call" if it has none.

    A code generator names a function after each id, and converts the id to its own naming style,
    such as camelCase. Two ids that differ only in case or underscores would then collide, so the
    later one gets a number.
    """
    ids: dict[str, str] = {}
    taken: set[str] = set()
    for path in sorted(paths, key=lambda path: (not path[1:].isidentifier(), path)):
        name = "_".join(re.findall(r"\w+", path)) or "call"
        candidates = chain([name], (f"{name}_{number}" for number in count(2)))
        ids[path] = next(one for one in candidates if _without_style(one) not in taken)
        taken.add(_without_style(ids[path]))
    return ids


def _without_style(name: str) -> str:
    return name.replace("_", "").lower()


def portable(schema: Any) -> Any:
    """Return an equivalent schema that has no ``title`` keywords, and has ``items`` for each array.

    This works around two limits of the generator openapi-python-client. It names a class after each
    title, and omits an operation that repeats a title, which happens if a model is used twice. It
    also ignores a response whose schema has an array without ``items``.
    """
    if isinstance(schema, list):
        return [portable(one) for one in schema]
    if not isinstance(schema, Mapping):
        return schema
    result = {keyword: value for keyword, value in schema.items() if keyword != "title"}
    for keyword in result.keys() & _KEYWORDS_OF_SCHEMAS:
        result[keyword] = portable(result[keyword])
    for keyword in result.keys() & _KEYWORDS_OF_NAMED_SCHEMAS:
        result[keyword] = {name: portable(one) for name, one in result[keyword].items()}
    if result.get("type") == "array" and "prefixItems" not in result:
        result.setdefault("items", {})
    return result
