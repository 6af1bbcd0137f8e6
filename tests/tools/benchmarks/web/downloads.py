"""Long responses in WSGI and ASGI, to measure servers with.

``/rows/N`` has N rows in one part each, ``/parts/N`` has N parts of 64 KiB, and ``/file`` is the
file in the variable DOWNLOAD_FILE.
"""

import os
from itertools import repeat

PART_BYTES = 64 * 1024


def parts_of(path):
    kind, count = path.strip("/").split("/")
    if kind == "rows":
        return (b"%d,name,2.50\r\n" % number for number in range(int(count)))
    return (part for part in repeat(bytes(PART_BYTES), int(count)))


def wsgi(environ, start_response):
    if environ["PATH_INFO"] != "/file":
        start_response("200 OK", [])
        return parts_of(environ["PATH_INFO"])
    path = os.environ["DOWNLOAD_FILE"]
    start_response("200 OK", [("Content-Length", str(os.path.getsize(path)))])
    return environ["wsgi.file_wrapper"](open(path, "rb"), PART_BYTES)


async def asgi(scope, receive, send):
    if scope["type"] == "http":
        await send({"type": "http.response.start", "status": 200, "headers": []})
        for part in parts_of(scope["path"]):
            await send({"type": "http.response.body", "body": part, "more_body": True})
        await send({"type": "http.response.body"})
