"""Applications that respond with the status and the length that the query names."""

from urllib.parse import parse_qsl


def wsgi(environ, start_response):
    query = dict(parse_qsl(environ["QUERY_STRING"]))
    start_response(f"{query['status']} Text", [("Content-Length", query["length"])])
    return environ["wsgi.file_wrapper"](open(query["file"], "rb"))


async def asgi(scope, receive, send):
    """Send the whole body, and end only when the client has left."""
    assert scope["type"] == "http"
    query = dict(parse_qsl(scope["query_string"].decode()))
    headers = [(b"content-length", query["length"].encode())]
    await send({"type": "http.response.start", "status": int(query["status"]), "headers": headers})
    for _ in range(10):
        part = bytes(int(query["length"]) // 10)
        await send({"type": "http.response.body", "body": part, "more_body": True})
    while (await receive())["type"] != "http.disconnect":
        pass
