"""The functions behind HTTP. gunicorn calls ``application("old", "old-1")`` in each slot."""

import json
from collections.abc import Callable, Iterable
from typing import Any

from tests.tools.comparison import functions

Wsgi = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]


def application(function_name: str, slot: str) -> Wsgi:
    function = getattr(functions, function_name)

    def serve(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        request = json.loads(environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"])))
        body = json.dumps(function(request) | {"slot": slot}).encode()
        headers = [("Content-Type", "application/json"), ("Content-Length", str(len(body)))]
        start_response("200 OK", headers)
        return [body]

    return serve
