"""Describe the paths of the cluster as an OpenAPI document.

The document has schemas for the built-in types, unions, ``Literal``, ``bytes``, dataclasses,
``TypedDict``, pydantic models, and each argument that pydantic converts. Any other type is
described as any value. Like the overview page at ``/``, the document lists the parameters of a
function that has several, and shows how to send the access token.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

from balancer.protocol.bodies.http_call import BINARY, FORM
from balancer.web.gateway.api.description import Description
from balancer.web.gateway.api.generator_support import operation_ids, portable
from balancer.web.gateway.api.request_schemas import (
    ANY_VALUE,
    Schema,
    choices_of,
    field_of,
    file_fields,
    is_file,
    is_list,
    sole_choice,
)
from balancer.web.gateway.http_request import HEADERS
from balancer.web.gateway.streamed_response import CHUNK_FORMATS

ANY_TEXT = "text"
"""The name of the OpenAPI path parameter that stands for the wildcard ``*`` in a URL path."""

_ERRORS = {
    "400": "The request cannot be read.",
    "404": "There is no such path.",
    "409": "A request with this Idempotency-Key was accepted before.",
    "413": "The body is too large.",
    "415": "The body has a Content-Encoding other than gzip.",
    "500": "The handler raised an error, or the request killed several workers.",
    "503": "No worker can answer now.",
    "504": "The request has timed out.",
}
_TOKEN_ERRORS = {"401": "The token is missing, wrong or old."}


class Operation(NamedTuple):
    """One path of the HTTP gateway, with the description of its handler."""

    path: str
    """The URL path. A ``*`` in it matches any text."""
    pools: str
    """The names of the worker pools that serve this path, joined with commas."""
    handler: Description


def openapi(name: str, described: Iterable[Operation], needs_token: bool) -> dict[str, Any]:
    """Return the OpenAPI document for the cluster ``name`` with these operations."""
    errors = (_ERRORS | _TOKEN_ERRORS) if needs_token else _ERRORS
    by_path = {one.path.replace("*", f"{{{ANY_TEXT}}}"): one for one in described}
    ids = operation_ids(by_path)
    document: dict[str, Any] = {
        "openapi": "3.1.0",
        "info": {"title": name, "version": "1"},
        "paths": {
            path: {"post": {"operationId": ids[path], **_operation(operation, errors)}}
            for path, operation in by_path.items()
        },
        "components": {"schemas": {"Error": _ERROR_SCHEMA}},
    }
    if needs_token:
        document["components"]["securitySchemes"] = {"token": {"type": "http", "scheme": "bearer"}}
        document["security"] = [{"token": []}]
    return document


_CHUNKS = {
    format.media_type: {
        "schema": {
            "type": "string",
            "description": "Each chunk is sent as JSON when it is yielded.",
        }
    }
    for format in CHUNK_FORMATS
}

_FILE = {"type": "string", "format": "binary", "contentMediaType": BINARY}

_ERROR_SCHEMA = {
    "type": "object",
    "required": ["error", "reason", "may_have_run"],
    "properties": {
        "error": {"type": "string", "description": "A human-readable error message."},
        "reason": {"type": "string", "description": "A machine-readable error code."},
        "request": {"type": "string", "description": "The request's id in the cluster's log."},
        "may_have_run": {
            "type": "boolean",
            "description": "False if it is certain that no handler has done the work.",
        },
    },
}


def _operation(operation: Operation, meanings: dict[str, str]) -> dict[str, Any]:
    handler, text = operation.handler, operation.handler.text
    takes = request_content(handler)
    gives = _content(handler.answer) | (_CHUNKS if handler.has_chunks else {})
    if handler.media_type:
        gives = {handler.media_type: {"schema": portable(_body_schema(handler))}}
    errors = {
        status: {"description": meaning, "content": _json({"$ref": "#/components/schemas/Error"})}
        for status, meaning in sorted(meanings.items())
    }
    parameters = [_parameter(name, "header", meaning) for name, meaning in HEADERS.items()]
    if "*" in operation.path:
        parameters.insert(0, _parameter(ANY_TEXT, "path", "Any text.") | {"required": True})
    described = {"summary": text.partition("\n")[0], "description": text} if text else {}
    return {
        **described,
        "tags": [operation.pools],
        "parameters": parameters,
        "requestBody": {"description": query_text(handler), "required": True, "content": takes},
        "responses": {
            "200": {"description": "The handler's answer.", "content": gives},
            **errors,
        },
    }


def _body_schema(handler: Description) -> Schema:
    """Return the schema of the response body of a function that sets its own content type with
    ``@task(media_type=…)``."""
    if "json" in handler.media_type:
        return ANY_VALUE if handler.answer.get("type") == "string" else handler.answer
    is_text = handler.media_type.startswith("text/")
    return {"type": "string"} if is_text else {"type": "string", "format": "binary"}


def request_content(handler: Description) -> dict[str, Any]:
    """Return the media type in which to send a request, with its schema: a form if some fields are
    files, the raw body if the request is a file, and otherwise JSON.

    The gateway accepts other media types too, but only one is listed, because generated clients
    mishandle several: OpenAPI Generator takes the arguments from the first media type, and sends
    them as JSON.
    """
    if form := handler.form_with_files():
        return {FORM: _form(form)}
    schema = handler.request
    return {BINARY: {"schema": _FILE}} if any(map(is_file, choices_of(schema))) else _json(schema)


def query_text(handler: Description) -> str:
    """Return a sentence that lists the function's parameters that a query string can set, or "" if
    there are none.

    They are not declared as OpenAPI query parameters. A generated client would then have each
    parameter twice, in the body and in the query, and the default value that it sends in the body
    would override the query.
    """
    names = ", ".join(handler.query_names())
    return names and f"The URL's query can set these parameters if the body does not: {names}."


def _form(whole: Schema) -> dict[str, Any]:
    fields = {name: _without_null(field_of(whole, name)) for name in whole["properties"]}
    # Ask for one part for each item of a list. Otherwise Swagger UI would join the items with
    # commas.
    lists = {
        name: {"style": "form", "explode": True}
        for name, field in fields.items()
        if is_list(field) and name not in file_fields(whole)
    }
    schema = {"type": "object", "properties": fields, "required": whole.get("required", [])}
    return {"schema": portable(schema)} | ({"encoding": lists} if lists else {})


def _without_null(field: Schema) -> Schema:
    """Return the schema of an optional field without its null alternative. A form cannot send null,
    and Swagger UI shows no file input for a union."""
    if not (choice := sole_choice(field)):
        return field
    return {
        **choice,
        **{key: one for key, one in field.items() if key != "anyOf" and one is not None},
    }


def _content(schema: Schema) -> dict[str, Any]:
    """Return the media types of an answer of this schema, each with its schema. A value that is
    just bytes is sent as the raw body; all others are sent as JSON."""
    choices = schema.get("anyOf", [schema])
    others = [one for one in choices if not is_file(one) and "contentEncoding" not in one]
    if len(others) == len(choices):
        return _json(schema)
    return {BINARY: {"schema": _FILE}} | (_json({"anyOf": others}) if others else {})


def _parameter(name: str, place: str, meaning: str) -> dict[str, Any]:
    return {"name": name, "in": place, "description": meaning, "schema": {"type": "string"}}


def _json(schema: Any) -> dict[str, Any]:
    return {"application/json": {"schema": portable(schema)}}
