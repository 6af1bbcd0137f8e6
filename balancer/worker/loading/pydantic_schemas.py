"""Take the JSON schema of a type from pydantic, and write out its references."""

import math
from typing import Any

from pydantic import TypeAdapter
from pydantic.json_schema import GenerateJsonSchema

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
            schema = adapter.json_schema(
                mode="serialization", by_alias=by_alias, schema_generator=_Generator
            )
        else:
            schema = adapter.json_schema(schema_generator=_Generator)
    except Exception:  # it runs user code
        return None
    whole: dict[str, Any] = _Inliner(schema.pop("$defs", {}), is_answer).inline(schema, ())
    return whole


class _Generator(GenerateJsonSchema):
    """Describes bytes as they travel. pydantic goes by the setting ``ser_json_bytes``, which
    neither decodes a request nor changes ``model_dump()``."""

    def bytes_schema(self, schema: Any) -> dict[str, Any]:
        is_decoded = self.mode == "validation" and self._config.val_json_bytes == "base64"
        return super().bytes_schema(schema) | {"format": "base64url" if is_decoded else "binary"}


class _Inliner:
    """Replaces references by their definitions, so that two pools may have models of one name. A
    model within itself allows any value."""

    def __init__(self, definitions: dict[str, Any], is_answer: bool) -> None:
        self._is_answer = is_answer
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
        shown = {key: one for key, one in part.items() if _is_shown(key, one, part)}
        if self._is_answer and shown.get("format") == "binary":
            del shown["format"]
            shown["contentEncoding"] = "base64"
        return {key: self._inline_value(key, one, enclosing) for key, one in shown.items()}

    def _inline_value(self, key: str, value: Any, enclosing: tuple[str, ...]) -> Any:
        if key == "properties" and isinstance(value, dict):  # a field may be named like a keyword
            return {name: self.inline(one, enclosing) for name, one in value.items()}
        return self.inline(value, enclosing)


def _is_shown(key: str, value: Any, schema: dict[str, Any]) -> bool:
    """Leave out a default that may be a password, or hold one. A choice of an enum is none."""
    is_private = key == "default" and isinstance(value, str | dict | list) and "enum" not in schema
    return not is_private and _fits_json(value)


def _fits_json(value: Any) -> bool:
    return not isinstance(value, float) or math.isfinite(value)
