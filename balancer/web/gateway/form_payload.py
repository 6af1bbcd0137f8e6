"""Turn a multipart form into the payload for a function: the bytes of a file that is the form's
only part, or a map from the name of each part to its value.

A form cannot express that a single part is a list with one item, or that a text is JSON. So the
JSON schema of the function's argument decides that. Without a schema, only a name that occurs
several times becomes a list.

``whole`` always means the schema of the whole argument, as opposed to that of one field.
"""

import re
from typing import Any

from balancer.text.printable_text import quoted
from balancer.web.gateway.http_request import decode_json
from balancer.web.gateway.http_response import Refusal
from balancer.web.gateway.request_schemas import (
    Schema,
    choices_of,
    field_of,
    file_fields,
    is_file,
    is_list,
    part_of,
    sole_choice,
)
from balancer.web.gateway.upload import Form, Part, damaged

_CHARSETS = re.compile(r"utf-?(8|16(be|le)?)|(us-)?ascii|iso-8859-\d\d?|windows-125\d", re.I)
"""The character sets that a text in a form may have. Python knows more codecs, but some of them are
not character sets and take quadratic time, which a client could abuse."""
_SEND_A_FILE = "send one file alone, as with curl -F file=@FILE"


def payload_of(form: Form, request: Schema) -> Any:
    """Return the payload that this form gives a function whose argument has the schema ``request``.
    Raise Refusal if the form does not fit the function."""
    whole, parts = sole_choice(request), form.parts
    if len(parts) == 1 and _has_file(parts[0]) and not _fills_request(parts[0], whole):
        return parts[0].content
    if all(one.get("type", "object") != "object" for one in choices_of(request)):
        found = "several parts" if len(parts) > 1 else "no file"
        fix = f"{_SEND_A_FILE}, or JSON; to fill its parameters by name, write @task(unpack=True)"
        raise Refusal(400, f"the form has {found}, but the function takes one value: {fix}")
    fields = _fields(parts, whole)
    if not fields and "properties" not in whole:
        raise Refusal(400, f"the form has no file and no field: {_SEND_A_FILE}")
    return fields


def _has_file(part: Part) -> bool:
    if part.filename is None:
        # Some clients send binary data with its content type, but without a file name.
        return not part.media_type.startswith("text/")
    return bool(part.filename or part.content)


def _fills_request(part: Part, whole: Schema) -> bool:
    """Return True if the function's argument has a file field with the name of this part, and
    requires no other field."""
    return part.name in file_fields(whole) and {*whole.get("required", ())} <= {part.name}


def _fields(parts: list[Part], whole: Schema) -> dict[str, Any]:
    values: dict[str, list[Any]] = {}
    for part in parts:
        if part.name is None:
            raise damaged("a part has no name")
        choices = choices_of(part_of(field_of(whole, part.name)))
        if not _is_left_empty(part, choices):
            values.setdefault(part.name, []).append(_value(part, choices))
    return {
        name: items if len(items) > 1 or is_list(field_of(whole, name)) else items[0]
        for name, items in values.items()
    }


def _is_left_empty(part: Part, choices: list[Schema]) -> bool:
    """Return True if the part stands for a form input that the user left empty, and should be
    ignored. Browsers send a part even for such an input. An empty text is not ignored if "" is a
    valid value for its field."""
    if part.content or part.filename:
        return False
    return part.filename == "" or not (_is_bytes(part) or any(map(_allows_empty_text, choices)))


def _allows_empty_text(schema: Schema) -> bool:
    is_text = schema.get("type", "string") == "string" and "format" not in schema
    return is_text and "" in schema.get("enum", [""])


def _is_bytes(part: Part) -> bool:
    return _has_file(part) and (part.filename is not None or "json" not in part.media_type)


def _value(part: Part, choices: list[Schema]) -> Any:
    """Return the value of a part: decoded JSON if its field is an object or an array, bytes if it
    is a file, and otherwise text. ``choices`` are the schemas that the field allows."""
    if choices and all(one.get("type") in ("object", "array") for one in choices):
        return decode_json(part.content, f"the field {quoted(part.name)}")
    if _is_bytes(part) or (choices and all(map(is_file, choices))):
        return part.content
    try:
        if _CHARSETS.fullmatch(part.charset):
            return part.content.decode(part.charset)
    except (LookupError, ValueError):
        pass
    problem = f"the field {quoted(part.name)} cannot be read as {quoted(part.charset)}"
    raise Refusal(400, f"{problem}: send text as UTF-8, and other bytes as a file")
