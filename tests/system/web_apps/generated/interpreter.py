"""A WSGI and an ASGI application that run the program in the request's header X-Program.

Each call connects to the Unix socket in X-Journal. It writes there what it observes and finishes,
and waits there for the client. The test closes that socket to end a call that is stuck.
"""

import asyncio
import io
import json
import logging
import select
import socket
import sys
import tempfile
import zlib
from contextlib import contextmanager, suppress

from tests.system.web_apps.generated.program import CONTENT, Program, size_of

FLOOD_PART_BYTES = 1000
SOME_BYTES = 10
DRAFT_HEADERS = [("X-Draft", "1"), ("Content-Length", "1")]


class Planted(Exception):
    """The exception of the step ``raise``."""


class Run:
    """What both interfaces share: the journal, and how much of the response is due."""

    def __init__(self, program: str, journal_path: str) -> None:
        self.program = Program(*json.loads(program))
        self.link = socket.socket(socket.AF_UNIX)
        self.link.connect(journal_path)
        self.produced_bytes = 0
        self.is_started = self.is_head_due = self.is_end_due = self.has_client_left = False

    def tell(self, *message: object) -> None:
        with suppress(OSError):
            self.link.sendall(json.dumps(message).encode() + b"\n")

    def note(self, text: str) -> None:
        self.tell("note", text)

    def note_method(self, method: str) -> None:
        self.note(f"called with the right method: {method == self.program.method}")

    def note_body(self, body: bytes) -> None:
        self.note(f"read {len(body)} bytes with the checksum {zlib.crc32(body)}")

    @contextmanager
    def noting(self, number: int):
        """Note how a step ends. Each server has its own classes for a wrong use."""
        try:
            yield
        except BaseException as error:
            kinds = Planted, OSError, Exception, type(error)
            kind = next(one for one in kinds if isinstance(error, one))
            self.note(f"step {number} raised {kind.__name__}")
            raise
        self.note(f"step {number} ended")

    def headers(self) -> list[tuple[str, str]]:
        length, kind = self.program.content_length, self.program.content_type
        own = [("Set-Cookie", "b=1"), ("Content-Type", kind), ("Set-Cookie", "a=2")]
        return own if length is None else [*own, ("Content-Length", str(length))]

    def produce(self, size_bytes: int) -> bytes:
        self.is_head_due |= size_bytes > 0
        self.produced_bytes += size_bytes
        start = (self.produced_bytes - size_bytes) % (len(CONTENT) - size_bytes)  # for a flood
        return CONTENT[start : start + size_bytes]

    def end_body(self) -> None:
        """Make the whole response due, unless the body is shorter than announced."""
        if not self.program.has_body or self.produced_bytes >= (self.program.content_length or 0):
            self.is_head_due = self.is_end_due = True

    def ask_client(self, action: str) -> None:
        """Tell the client to act once it has seen what is due."""
        length = self.program.content_length
        due_bytes = self.produced_bytes if length is None else min(length, self.produced_bytes)
        due_bytes *= self.program.has_body
        self.tell("ask", action, self.is_head_due, due_bytes, self.is_end_due)
        self.has_client_left |= action == "leave"

    def flood(self):
        """Yield parts without end. The client leaves when it has the first one."""
        yield self.produce(FLOOD_PART_BYTES)
        if not self.has_client_left:
            self.ask_client("leave")
        while not self.is_given_up():
            yield self.produce(FLOOD_PART_BYTES)

    def is_given_up(self) -> bool:
        is_readable = select.select([self.link], [], [], 0)[0]
        return bool(is_readable) and not self.link.recv(1)


# --- WSGI ---------------------------------------------------------------------------------------


class WsgiRun(Run):
    def __init__(self, environ, start_response) -> None:
        super().__init__(environ["HTTP_X_PROGRAM"], environ["HTTP_X_JOURNAL"])
        self.environ, self.start_response = environ, start_response
        self.steps = enumerate(self.program.steps)
        self.has_draft = False

    def call(self):
        self.note_method(self.environ["REQUEST_METHOD"])
        try:
            list(self.run_until("return"))
        except BaseException:
            self.tell("done")
            raise
        kind = next(step for step in self.program.steps if step.startswith("return")).split()[1]
        if kind == "generator":
            return Result(self)
        parts = list(self.run_until("close"))
        if kind == "list":
            self.tell("done")
            return parts
        self.end_body()
        return self.environ["wsgi.file_wrapper"](self.file_of(kind, b"".join(parts)))

    def file_of(self, kind: str, content: bytes):
        """Return a file whose position is not its beginning."""
        file = io.BytesIO() if kind == "buffer" else tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
        file.write(b"skipped" + content)
        file.seek(len(b"skipped"))
        return File(file, self)

    def close(self) -> None:
        self.note("closed")
        self.steps = enumerate(self.program.steps)
        any(step == "close" for _, step in self.steps)
        try:
            list(self.run_until("the end"))
        finally:
            self.tell("done")

    def run_until(self, marker: str):
        for number, step in self.steps:
            if step.startswith(marker):
                return
            with self.noting(number):
                yield from self.take(step)

    def take(self, step: str):
        match step.split():
            case ["read", amount]:
                self.note_body(self.read(amount))
            case ["draft", *bare]:
                self.start_response("202 Accepted", [] if bare else DRAFT_HEADERS)
                self.has_draft = True
            case ["start"] if not self.has_draft:
                self.write = self.start_response(self.program.status, self.headers())
            case ["start" | "restart"]:
                self.has_draft = False
                try:
                    raise Planted
                except Planted:
                    head = self.program.status, self.headers()
                    self.write = self.start_response(*head, sys.exc_info())
            case ["part", _]:
                yield self.produce(size_of(step))
            case ["write", _]:
                self.write(self.produce(size_of(step)))
            case ["flood", "part"]:
                yield from self.flood()
            case ["flood", "write"]:
                for part in self.flood():
                    self.write(part)
            case ["pause" | "half-close" | "leave"]:
                self.ask_client(step)
                self.link.recv(1)
            case ["raise"]:
                raise Planted
            case _:
                assert step == "nothing", step

    def read(self, amount: str) -> bytes:
        body = self.environ["wsgi.input"]
        if amount == "lines":
            return b"|".join(body)
        return body.read(SOME_BYTES) if amount == "some" else body.read()


class Result:
    """A generator with a ``close()`` that runs even if the generator has not begun."""

    def __init__(self, run: WsgiRun) -> None:
        self._run = run
        self._parts = self._generate()

    def __iter__(self):
        return self._parts

    def _generate(self):
        yield from self._run.run_until("close")
        self._run.end_body()

    def close(self) -> None:
        self._parts.close()
        self._run.close()


class File:
    """A file whose ``close()`` runs the last steps."""

    def __init__(self, file, run: WsgiRun) -> None:
        self._file, self._run = file, run

    def __getattr__(self, name: str):
        return getattr(self._file, name)

    def close(self) -> None:
        self._file.close()
        self._run.close()


def wsgi(environ, start_response):
    if "HTTP_X_PROGRAM" in environ:
        return WsgiRun(environ, start_response).call()
    start_response("200 OK", [("Content-Length", "4")])
    return [b"idle"]


# --- ASGI ---------------------------------------------------------------------------------------


class AsgiRun(Run):
    def __init__(self, headers, receive, send) -> None:
        super().__init__(headers[b"x-program"].decode(), headers[b"x-journal"].decode())
        self.link.setblocking(False)
        self.receive, self.send = receive, send
        self.unread, self.has_more_body = b"", True
        self.has_returned = asyncio.Event()
        self.task = None

    async def call(self, method: str) -> None:
        self.note_method(method)
        try:
            for number, step in enumerate(self.program.steps):
                with self.noting(number):
                    await self.take(step)
        finally:
            self.has_returned.set()
            if self.task is None:
                self.tell("done")

    async def take(self, step: str) -> None:
        match step.split():
            case ["read", amount]:
                self.note_body(await self.read(SOME_BYTES if amount == "some" else sys.maxsize))
            case ["start"]:
                headers = [(name.encode(), value.encode()) for name, value in self.headers()]
                status = self.program.status_code
                await self.send(
                    {"type": "http.response.start", "status": status, "headers": headers}
                )
                self.is_started = True
                self.is_head_due |= self.program.content_type == "text/event-stream"
            case ["part" | "last" as kind, _]:
                await self.send_part(self.produce(size_of(step)), has_more=kind == "part")
            case ["flood", "part"]:
                await self.flood_until_disconnect()
            case ["pause" | "half-close" | "leave"]:
                await self.wait_for_client(step)
            case ["listen"]:
                await self.listen()
            case ["spawn"]:
                self.task = self.task or asyncio.create_task(self.work_in_background())
                _tasks.add(self.task)
                self.task.add_done_callback(_tasks.discard)
            case ["raise"]:
                raise Planted
            case _:
                assert step == "nothing", step

    async def read(self, size_bytes: int) -> bytes:
        while self.has_more_body and len(self.unread) < size_bytes:
            message = await self.receive()
            self.unread += message["body"]
            self.has_more_body = message.get("more_body", False)
        body, self.unread = self.unread[:size_bytes], self.unread[size_bytes:]
        return body

    async def send_part(self, part: bytes, has_more: bool) -> None:
        await self.send({"type": "http.response.body", "body": part, "more_body": has_more})
        self.is_head_due = True
        if not has_more:
            self.end_body()

    async def wait_for_client(self, action: str) -> None:
        self.ask_client(action)
        await asyncio.get_running_loop().sock_recv(self.link, 1)

    async def wait_for_disconnect(self) -> None:
        while (await self.receive())["type"] != "http.disconnect":
            pass

    async def listen(self) -> None:
        is_due = self.has_client_left or self.is_end_due
        if not is_due:
            await self.read(sys.maxsize)
        listener = asyncio.create_task(self.wait_for_disconnect())
        if is_due:
            given_up = asyncio.create_task(self.wait_until_given_up())
            await asyncio.wait([listener, given_up], return_when=asyncio.FIRST_COMPLETED)
            given_up.cancel()
            await asyncio.wait([given_up])
        else:
            await self.wait_for_client("pause")
        if is_due or not self.may_client_have_all():
            self.note(f"got http.disconnect: {listener.done()}")
        listener.cancel()
        await asyncio.wait([listener])

    async def wait_until_given_up(self) -> None:
        while await asyncio.get_running_loop().sock_recv(self.link, 1):
            pass

    def may_client_have_all(self) -> bool:
        """Return True if the client may have closed its connection, because it needs no more."""
        program, length = self.program, self.program.content_length
        has_all = not program.has_body or (length is not None and self.produced_bytes >= length)
        return self.is_started and has_all and program.client != "keeps"

    async def flood_until_disconnect(self) -> None:
        listener = asyncio.create_task(self.wait_for_disconnect())
        for part in self.flood():
            if listener.done():
                break
            await self.send_part(part, has_more=True)
            await asyncio.sleep(0)
        self.note(f"got http.disconnect: {listener.done()}")
        listener.cancel()

    async def work_in_background(self) -> None:
        await self.has_returned.wait()
        await self.wait_for_client("finish")
        self.note("the task ended")
        self.tell("done")


_tasks = set()
"""An event loop keeps only weak references to its tasks."""


async def asgi(scope, receive, send):
    if scope["type"] != "http":
        return
    headers = dict(scope["headers"])
    if b"x-program" in headers:
        await AsgiRun(headers, receive, send).call(scope["method"])
        return
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": b"idle"})


# --- for gunicorn and uvicorn -------------------------------------------------------------------
# Both reset a connection with an unread upload, which cuts the response at a random place. So the
# upload is read first, as a proxy in front of them does.

logging.getLogger("gunicorn.http.wsgi").disabled = True  # it warns of each body that it drops


def buffered_wsgi(environ, start_response):
    environ["wsgi.input"] = io.BytesIO(environ["wsgi.input"].read())
    return wsgi(environ, start_response)


async def buffered_asgi(scope, receive, send):
    messages = [await receive()]
    while messages[-1].get("more_body"):
        messages.append(await receive())

    async def replay():
        return messages.pop(0) if messages else await receive()

    await asgi(scope, replay, send)
