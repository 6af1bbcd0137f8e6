"""An application that returns the file in the query, or else how many bytes its worker has read."""

import gzip
import io
import os
from pathlib import Path
from urllib.parse import parse_qsl


class Reversing(io.BufferedReader):
    def read(self, size=-1):
        return super().read(size).translate(bytes(reversed(range(256))))


def app(environ, start_response):
    query = dict(parse_qsl(environ["QUERY_STRING"]))
    if "file" not in query:
        start_response("200 OK", [])
        return [Path("/proc/self/io").read_bytes().split()[1]]
    path = query["file"]
    if query.get("kind") == "subclass":
        file = Reversing(io.FileIO(path))
    else:
        file = (gzip.open if query.get("kind") == "gzip" else open)(path, "rb")
    file.read(int(query.get("skip", 0)))
    start_response("200 OK", [("Content-Length", query["length"])] if "length" in query else [])
    response = environ["wsgi.file_wrapper"](file)
    if "empties" in query:
        response.close = lambda: (file.close(), os.truncate(path, 0))
    return response
