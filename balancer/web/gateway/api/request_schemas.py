"""Inspect the JSON schema of a function's argument, to find out which fields of a form are files,
lists, objects or texts."""

from collections.abc import Mapping
from typing import Any

Schema = Mapping[str, Any]
"""A JSON schema. An empty one allows any value."""
ANY_VALUE: Schema = {}


def choices_of(schema: Schema) -> list[Schema]:
    """Return the alternatives that a schema allows, leaving out null. A schema that is not a union
    is its own only alternative."""
    if "anyOf" in schema:
        return [choice for inner in schema["anyOf"] for choice in choices_of(as_schema(inner))]
    return [] if schema.get("type") == "null" else [schema]


def sole_choice(schema: Schema) -> Schema:
    """Return the only alternative of a schema other than null, or ANY_VALUE if there is not exactly
    one."""
    choices = choices_of(schema)
    return choices[0] if len(choices) == 1 else ANY_VALUE


def field_of(schema: Schema, name: str) -> Schema:
    """Return the schema of an object's field."""
    fields = schema.get("properties", {})
    return as_schema(fields.get(name, schema.get("additionalProperties")))


def is_list(schema: Schema) -> bool:
    return sole_choice(schema).get("type") == "array"


def part_of(field: Schema) -> Schema:
    """Return the schema of a single part that a multipart form sends for this field. A list is sent
    as one part for each item, so for a list this is the schema of its items. Otherwise it is the
    field's own schema."""
    return as_schema(sole_choice(field).get("items")) if is_list(field) else field


def is_file(schema: Schema) -> bool:
    return schema.get("format") == "binary"


def file_fields(schema: Schema) -> list[str]:
    """Return the names of an object's fields that take a file, or a list of files."""
    fields = schema.get("properties", {})
    return [
        name for name in fields if any(map(is_file, choices_of(part_of(field_of(schema, name)))))
    ]


def as_schema(value: Any) -> Schema:
    """Return the value if it is a schema object. JSON Schema also allows true or false in its
    place, and it may be missing; return ANY_VALUE then."""
    return value if isinstance(value, Mapping) else ANY_VALUE
