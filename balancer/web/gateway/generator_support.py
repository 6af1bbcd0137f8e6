"""Write names and schemas in the way that generators of OpenAPI clients need them."""

import re
from collections.abc import Iterable, Mapping
from itertools import chain, count
from typing import Any

_KEYWORDS_OF_SCHEMAS = {"items", "prefixItems", "additionalProperties", "anyOf", "oneOf", "allOf"}
_KEYWORDS_OF_NAMED_SCHEMAS = {"properties", "patternProperties"}


def operation_ids(paths: Iterable[str]) -> dict[str, str]:
    """Return an id for each URL path: its words, or "call" if it has none.

    A generator names a function after the id, in its own style. So an id gets a number if it
    differs from an earlier one only in case or underscores.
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
    """Return a schema that allows the same values, without titles and with items for each array.

    openapi-python-client names a class after a title, and leaves out an operation that repeats
    one, as a model does that occurs twice. It also ignores an answer that has an array without
    items.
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
