"""Write an example of the JSON that a schema allows, for the curl commands of the overview.

Where the schema does not tell what would be accepted, the example has a *placeholder*, such as
``YOUR_WIDTH``. A schema may come from a remote worker, so any of its keywords may have any type.
"""

import json
import math
import re
from contextlib import suppress
from typing import Any

from balancer.web.gateway.api.request_schemas import Schema, as_schema, choices_of

PLACEHOLDER = "YOUR_"
_REPEATED_CHARACTERS_MAX = 400
"""The longest text or list that is written out to reach a minimum length."""
_TEXTS = {
    "binary": "text",
    "password": "text",
    "base64": "dGV4dA==",
    "base64url": "dGV4dA==",
    "date": "2024-01-31",
    "date-time": "2024-01-31T12:00:00Z",
    "time": "12:00:00",
    "duration": "PT1M",
    "email": "name@example.com",
    "uri": "https://example.com/",
    "uuid": "123e4567-e89b-42d3-a456-426614174000",
    "uuid4": "123e4567-e89b-42d3-a456-426614174000",
}
"""An example for each ``format`` of a string."""


def example_json(schema: Schema, name: str = "json") -> str:
    """Return the text of an example with only the required fields. ``name`` says what the value is,
    and names its placeholder."""
    placeholder = PLACEHOLDER + re.sub(r"\W", "_", name).upper()
    for values in (schema.get("examples"), schema.get("enum")):
        if values and isinstance(values, list):
            return json.dumps(values[0])
    if "const" in schema:
        return json.dumps(schema["const"])
    with suppress(TypeError, ValueError, ArithmeticError, AttributeError):
        if "anyOf" in schema:
            examples = [example_json(choice, name) for choice in choices_of(schema)]
            return min(examples, key=lambda one: PLACEHOLDER in one)
        if "properties" in schema:
            fields = (
                f"{json.dumps(key)}: {example_json(as_schema(field), key)}"
                for key, field in schema["properties"].items()
                if key in schema.get("required", ())
            )
            return f"{{{', '.join(fields)}}}"
        match schema.get("type"):
            case "null":
                return "null"
            case "boolean":
                return "true"
            case "integer" | "number":
                return _number(schema) or placeholder
            case "string":
                return json.dumps(_text(schema, placeholder))
            case "array":
                return f"[{_items(schema, name, placeholder)}]"
            case "object":
                value = example_json(as_schema(schema.get("additionalProperties")), "value")
                return f'{{"{PLACEHOLDER}KEY": {value}}}'
    return placeholder


def _number(schema: Schema) -> str | None:
    """Return a number within the schema's bounds, or None if none is found."""
    least, above = schema.get("minimum", -math.inf), schema.get("exclusiveMinimum", -math.inf)
    most, below = schema.get("maximum", math.inf), schema.get("exclusiveMaximum", math.inf)
    is_whole, step = schema["type"] == "integer", schema.get("multipleOf")
    low, high, unit = max(least, above), min(most, below), step or 1
    near_bounds = [(one // unit + shift) * unit for one in (low, high) for shift in (0, 1, -1)]
    candidates: list[Any] = [step or (1 if is_whole else 1.5), *near_bounds, (low + high) / 2]
    for one in candidates:
        fits = least <= one <= most and above < one < below
        if fits and not (step and one % step) and not (is_whole and one % 1):
            return json.dumps(int(one) if is_whole else one)
    return None


def _text(schema: Schema, placeholder: str) -> str:
    shortest, longest = schema.get("minLength", 0), schema.get("maxLength")
    if "pattern" in schema or "contentMediaType" in schema or shortest > _REPEATED_CHARACTERS_MAX:
        return placeholder
    if "format" not in schema:
        return "text".ljust(shortest, "x")[:longest]
    text = _TEXTS.get(schema["format"], placeholder)
    return text if len(text[:longest]) == len(text) >= shortest else placeholder


def _items(schema: Schema, name: str, placeholder: str) -> str:
    if "prefixItems" in schema:
        return ", ".join(example_json(as_schema(one), name) for one in schema["prefixItems"])
    item = example_json(as_schema(schema.get("items")), name)
    number = min(schema.get("minItems") or 1, schema.get("maxItems", math.inf))
    if number > 1 and (schema.get("uniqueItems") or number * len(item) > _REPEATED_CHARACTERS_MAX):
        return placeholder
    return ", ".join([item] * number)
