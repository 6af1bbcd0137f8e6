"""Describe the paths of the cluster as an OpenAPI document.

It has the built-in types, unions, ``Literal``, ``bytes``, dataclasses, ``TypedDict`` and pydantic
models. Any other type allows any value. Like the overview at ``/``, it lists the parameters of a
function that has several, and shows how to send the token.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.gateway.http_request import BINARY, FORM, HEADERS
from balancer.web.gateway.streamed_response import CHUNK_FORMATS

ANY_TEXT = "text"
"""The name of the parameter that stands for the ``*`` of a route."""

_ERRORS = {
    "400": "The request cannot be read.",
    "404": "There is no such path.",
    "409": "A request with this Idempotency-Key was accepted before.",
    "413": "The body is too large.",
    "415": "The body has another Content-Encoding than gzip.",
    "500": "The handler raised an error, or the request killed several workers.",
    "503": "No worker can answer now.",
    "504": "The time of the request is over.",
}
_TOKEN_ERRORS = {"401": "The token is missing, wrong or old."}


Schema = Mapping[str, Any]
"""A JSON schema. An empty one allows any value."""
ANY_VALUE: Schema = {}


class Description(NamedTuple):
    """The documentation of one handler function, as a worker reports it for the OpenAPI
    document."""

    text: str = ""
    """The docstring; empty if there is none."""
    request: Schema = ANY_VALUE
    answer: Schema = ANY_VALUE
    has_chunks: bool = False
    """True if the handler uses ``yield``. The answer is then a list."""


class Operation(NamedTuple):
    """One path of the HTTP gateway, with the description of its handler."""

    path: str
    """It may have a ``*`` for any text."""
    pools: str
    """The names of the pools that serve it."""
    handler: Description


def operations(paths: ClusterPaths) -> Iterator[Operation]:
    """Yield every URL path with the description of the first handler that gets its requests."""
    for path, pools in paths.all().items():
        by_method = json.loads(pools[0].descriptions or "{}")
        described = Description(**by_method.get(path.rpartition("/")[2], by_method.get("", {})))
        yield Operation(path, ", ".join(pool.name for pool in pools), described)


def openapi(name: str, described: Iterator[Operation], needs_token: bool) -> dict[str, Any]:
    """Return the OpenAPI document for the cluster ``name`` with these operations."""
    errors = (_ERRORS | _TOKEN_ERRORS) if needs_token else _ERRORS
    document: dict[str, Any] = {
        "openapi": "3.1.0",
        "info": {"title": name, "version": "1"},
        "paths": {
            one.path.replace("*", f"{{{ANY_TEXT}}}"): {"post": _operation(one, errors)}
            for one in described
        },
        "components": {"schemas": {"Error": _ERROR_SCHEMA}},
    }
    if needs_token:
        document["components"]["securitySchemes"] = {"token": {"type": "http", "scheme": "bearer"}}
        document["security"] = [{"token": []}]
    return document


_CHUNKS = {
    one.media_type: {
        "schema": {"type": "string", "description": "Each chunk as JSON, as soon as it is there."}
    }
    for one in CHUNK_FORMATS
}

_FILE = {"type": "string", "format": "binary", "contentMediaType": BINARY}
_UPLOAD = {"type": "object", "properties": {"file": _FILE}, "required": ["file"]}

_ERROR_SCHEMA = {
    "type": "object",
    "required": ["error", "reason", "may_have_run"],
    "properties": {
        "error": {"type": "string", "description": "What went wrong, for people."},
        "reason": {"type": "string", "description": "One word for programs."},
        "request": {"type": "string", "description": "The request's id in the cluster's log."},
        "may_have_run": {
            "type": "boolean",
            "description": "False if no handler can have done the work.",
        },
    },
}


def _operation(operation: Operation, meanings: dict[str, str]) -> dict[str, Any]:
    text, request, answer, has_chunks = operation.handler
    takes, gives = content_of(request), content_of(answer) | (_CHUNKS if has_chunks else {})
    if BINARY in takes:
        takes[FORM] = {"schema": _UPLOAD}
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
        "requestBody": {"required": True, "content": takes},
        "responses": {
            "200": {"description": "The handler's answer.", "content": gives},
            **errors,
        },
    }


def content_of(schema: Schema) -> dict[str, Any]:
    """Return the media types of a body with their schemas. Bytes are base64 only within JSON."""
    choices = schema.get("anyOf", [schema])
    others = [one for one in choices if "contentEncoding" not in one]
    if len(others) == len(choices):
        return _json(schema)
    return {BINARY: {"schema": _FILE}} | (_json({"anyOf": others}) if others else {})


def _parameter(name: str, place: str, meaning: str) -> dict[str, Any]:
    return {"name": name, "in": place, "description": meaning, "schema": {"type": "string"}}


def _json(schema: Any) -> dict[str, Any]:
    return {"application/json": {"schema": schema}}
