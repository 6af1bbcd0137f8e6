"""A handler of the tests behind gunicorn, for comparison."""

import json
from collections.abc import Callable, Iterable
from typing import Any

from tests.support.handlers.http_handlers import Api

handler = Api()


def application(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
    request = json.loads(environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"])))
    body = json.dumps(handler.echo(request)).encode() + b"\n"
    headers = [("Content-Type", "application/json"), ("Content-Length", str(len(body)))]
    start_response("200 OK", headers)
    return [body]
