"""Read from the JSON schema of a request what a form needs: its files, lists, objects and texts."""

from collections.abc import Mapping
from typing import Any

Schema = Mapping[str, Any]
"""A JSON schema. An empty one allows any value."""
ANY_VALUE: Schema = {}


def choices_of(schema: Schema) -> list[Schema]:
    """Return the members of a union without null, or a list of the schema if it is no union."""
    if "anyOf" in schema:
        return [one for member in schema["anyOf"] for one in choices_of(_as_schema(member))]
    return [] if schema.get("type") == "null" else [schema]


def sole_choice(schema: Schema) -> Schema:
    """Return the schema without null, or ANY_VALUE if it is a union of several other types."""
    choices = choices_of(schema)
    return choices[0] if len(choices) == 1 else ANY_VALUE


def field_of(schema: Schema, name: str) -> Schema:
    """Return the schema of an object's field."""
    fields = schema.get("properties", {})
    return _as_schema(fields.get(name, schema.get("additionalProperties")))


def is_list(schema: Schema) -> bool:
    return sole_choice(schema).get("type") == "array"


def part_of(field: Schema) -> Schema:
    """Return the schema of each part that a form has for a field: of an item, if it is a list."""
    return _as_schema(sole_choice(field).get("items")) if is_list(field) else field


def is_file(schema: Schema) -> bool:
    return schema.get("format") == "binary"


def file_fields(schema: Schema) -> list[str]:
    """Return the names of an object's fields that take a file, or a list of files."""
    fields = schema.get("properties", {})
    return [
        name for name in fields if any(map(is_file, choices_of(part_of(field_of(schema, name)))))
    ]


def _as_schema(value: Any) -> Schema:
    """A schema may also be true, false or missing."""
    return value if isinstance(value, Mapping) else ANY_VALUE
