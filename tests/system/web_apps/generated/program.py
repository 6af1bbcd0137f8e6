"""A program: one request, what its client does, and the steps that the application takes.

| step | the application |
|---|---|
| read all, read some, read lines | reads the request's body |
| start | gives the status and the headers |
| part N | yields, lists or sends N bytes |
| raise | raises an exception |
| pause | waits until the client has seen all that is due |
| half-close | the same, and the client then closes its sending half |
| leave | the same, and the client then leaves |
| flood part, flood write | produces parts until it learns that the client has left |
| nothing | only notes the step |

| only WSGI | |
|---|---|
| draft, draft bare | starts another response, with or without headers, which ``start`` replaces |
| restart | calls ``start_response`` with ``exc_info`` after a part |
| write N | passes N bytes to ``write()`` |
| return list, generator, file or buffer | returns; the following steps make up the result |
| close | the following steps run in the result's ``close()`` |

| only ASGI | |
|---|---|
| last N | sends N bytes and ends the response |
| listen | waits for ``http.disconnect`` if that is due, and else notes whether it has come |
| spawn | starts a task that ends after the call and the response |
"""

import random
from typing import NamedTuple

CONTENT = random.Random(0).randbytes(12_000_000)
"""Each body is the beginning of this, so a part that is lost or misplaced changes it."""


class Program(NamedTuple):
    interface: str
    steps: list[str]
    method: str = "GET"
    status: str = "200 OK"
    content_length: int | None = None
    content_type: str = "text/plain"
    upload_bytes: int = 0
    is_upload_chunked: bool = False
    client: str = "closes"
    """What it does with its connection once it has the response: closes, resets or keeps. It leaves
    in the same way, and one that would keep its connection closes it."""

    @property
    def status_code(self) -> int:
        return int(self.status[:3])

    @property
    def has_body(self) -> bool:
        return self.method != "HEAD" and self.status_code not in (204, 304)


def size_of(step: str) -> int:
    """Return the bytes that a step adds to the body."""
    argument = step.partition(" ")[2]
    return int(argument) if argument.isdigit() else 0
