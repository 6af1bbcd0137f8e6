"""Get the JSON schema of a type from pydantic, and replace each ``$ref`` in it by its
definition."""

import math
from typing import Any

from pydantic import TypeAdapter
from pydantic.json_schema import GenerateJsonSchema

_REFERENCE = "#/$defs/"
_PARTS_MAX = 50_000
"""After this many parts of a schema, references are no longer expanded. A model that is used in
many places is repeated in each of them, so the expanded schema could become very large."""


def pydantic_schema(hint: Any, *, is_answer: bool) -> dict[str, Any] | None:
    """Return the JSON schema of a type, or None if pydantic cannot make one.

    The schema of an answer normally uses the names of a model's fields and not their aliases,
    because the answer is sent as its ``model_dump()``.
    """
    try:
        adapter = TypeAdapter(hint)
        if is_answer:
            by_alias = bool(getattr(hint, "model_config", {}).get("serialize_by_alias"))
            schema = adapter.json_schema(
                mode="serialization", by_alias=by_alias, schema_generator=_Generator
            )
        else:
            schema = adapter.json_schema(schema_generator=_Generator)
    except Exception:  # making a schema runs user code, which may raise anything
        return None
    whole: dict[str, Any] = _Inliner(schema.pop("$defs", {}), is_answer).inline(schema, ())
    return whole


class _Generator(GenerateJsonSchema):
    """A schema generator that gives ``bytes`` the format in which they are really sent.

    pydantic would choose the format by the setting ``ser_json_bytes``. That is wrong here, because
    the setting affects neither how a request is decoded nor what ``model_dump()`` returns.
    """

    def bytes_schema(self, schema: Any) -> dict[str, Any]:
        is_decoded = self.mode == "validation" and self._config.val_json_bytes == "base64"
        return super().bytes_schema(schema) | {"format": "base64url" if is_decoded else "binary"}


class _Inliner:
    """Replaces the references in a schema by their definitions. The schemas of all handlers of a
    cluster end up in one OpenAPI document, where two models of the same name would otherwise clash.

    Where a model refers to itself, the reference becomes an empty schema, which allows any value.
    """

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
        # The discriminator of a union also holds references, which would point to nothing once the
        # definitions are inlined. So drop it, and allow any of the union's alternatives.
        if "oneOf" in part and "discriminator" in part:
            part = {key: value for key, value in part.items() if key != "discriminator"}
            part["anyOf"] = part.pop("oneOf")
        shown = {key: one for key, one in part.items() if _is_shown(key, one, part)}
        if self._is_answer and shown.get("format") == "binary":
            del shown["format"]
            shown["contentEncoding"] = "base64"
        return {key: self._inline_value(key, one, enclosing) for key, one in shown.items()}

    def _inline_value(self, key: str, value: Any, enclosing: tuple[str, ...]) -> Any:
        # The keys of "properties" are the names of fields, which may be spelt like a keyword of
        # JSON Schema, such as "default". They must not be treated as keywords.
        if key == "properties" and isinstance(value, dict):
            return {name: self.inline(one, enclosing) for name, one in value.items()}
        return self.inline(value, enclosing)


def _is_shown(key: str, value: Any, schema: dict[str, Any]) -> bool:
    """Return False for an entry of a schema that must be left out: a number that JSON cannot
    represent, or a default that may be or contain a password. The default of an enum is shown,
    because it is one of the listed choices."""
    is_private = key == "default" and isinstance(value, str | dict | list) and "enum" not in schema
    return not is_private and _fits_json(value)


def _fits_json(value: Any) -> bool:
    return not isinstance(value, float) or math.isfinite(value)
