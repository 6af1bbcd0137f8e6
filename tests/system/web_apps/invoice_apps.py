"""Applications that leave their body to the proxy, with the header that the path names."""

CONTENT = "an invoice\n" * 9000


def headers_for(path):
    return [(path[1:], "/invoice"), ("Content-Length", str(len(CONTENT)))]


def wsgi(environ, start_response):
    start_response("200 OK", headers_for(environ["PATH_INFO"]))
    return (part for part in [b""]) if environ["QUERY_STRING"] else []


async def asgi(scope, receive, send):
    assert scope["type"] == "http"
    headers = [(name.encode(), value.encode()) for name, value in headers_for(scope["path"])]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    if scope["query_string"]:
        await send({"type": "http.response.body", "more_body": True})
    await send({"type": "http.response.body"})
