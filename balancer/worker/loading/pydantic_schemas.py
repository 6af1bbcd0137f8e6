"""Take the JSON schema of a type from pydantic, and write out its references."""

import math
from typing import Any

from pydantic import TypeAdapter

_REFERENCE = "#/$defs/"
_PARTS_MAX = 50_000
"""Models that share other models can have a very large schema without references."""


def pydantic_schema(hint: Any, *, is_answer: bool) -> dict[str, Any] | None:
    """Return the schema, or None if pydantic has none. An answer has the names of its fields, not
    their aliases, because it is sent as its ``model_dump()``."""
    try:
        adapter = TypeAdapter(hint)
        if is_answer:
            by_alias = bool(getattr(hint, "model_config", {}).get("serialize_by_alias"))
            schema = adapter.json_schema(mode="serialization", by_alias=by_alias)
        else:
            schema = adapter.json_schema()
    except Exception:  # it runs user code
        return None
    whole: dict[str, Any] = _Inliner(schema.pop("$defs", {})).inline(schema, ())
    return whole


class _Inliner:
    """Replaces references by their definitions, so that two pools may have models of one name. A
    model within itself allows any value."""

    def __init__(self, definitions: dict[str, Any]) -> None:
        self._definitions = {_REFERENCE + name: one for name, one in definitions.items()}
        self._parts_left = _PARTS_MAX

    def inline(self, part: Any, enclosing: tuple[str, ...]) -> Any:
        self._parts_left -= 1
        if isinstance(part, list):
            return [self.inline(one, enclosing) for one in part if _fits_json(one)]
        if not isinstance(part, dict):
            return part
        reference = part.get("$ref")
        if isinstance(reference, str) and reference in self._definitions:
            own = {key: value for key, value in part.items() if key != "$ref"}
            is_cut = reference in enclosing or self._parts_left < 0
            definition = {} if is_cut else self._definitions[reference]
            return self.inline(definition | own, (*enclosing, reference))
        if "oneOf" in part and "discriminator" in part:  # it has references, too
            part = {key: value for key, value in part.items() if key != "discriminator"}
            part["anyOf"] = part.pop("oneOf")
        return {key: self.inline(one, enclosing) for key, one in part.items() if _fits_json(one)}


def _fits_json(value: Any) -> bool:
    return not isinstance(value, float) or math.isfinite(value)
