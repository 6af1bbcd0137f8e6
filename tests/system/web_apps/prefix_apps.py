"""An ASGI and a WSGI application that answer with the prefix and the path that they were given."""

import json


async def asgi(scope, receive, send):
    if scope["type"] == "http":
        seen = [scope["root_path"], scope["path"], scope["raw_path"].decode()]
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": json.dumps(seen).encode()})


def wsgi(environ, start_response):
    start_response("200 OK", [])
    return [json.dumps([environ["SCRIPT_NAME"], environ["PATH_INFO"]]).encode()]
