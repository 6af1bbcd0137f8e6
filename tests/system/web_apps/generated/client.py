"""Send a program to a server, act as its client, and collect what both sides observe."""

import json
import select
import socket
import struct
import tempfile
import zlib
from contextlib import ExitStack, suppress
from typing import NamedTuple

import h11

from tests.support.http import HttpClient
from tests.system.web_apps.generated.program import CONTENT, Program

OF_THE_SERVER = {b"date", b"server", b"connection", b"transfer-encoding", b"x-request-id"}
UPLOAD_CHUNK_BYTES = 50_000


class Response(NamedTuple):
    status: str
    headers: list[str]
    body: str
    is_complete: bool


class Outcome(NamedTuple):
    response: Response | None
    """Of a client that has left, only what was due by then."""
    journal: list[str]
    has_left: bool
    next_request: str | None
    """What became of another request on the connection, if the client kept it."""


class Ask(NamedTuple):
    """What the application wants the client to do, and what the client must see before."""

    action: str
    is_head_due: bool
    due_bytes: int
    is_end_due: bool


def describe(body: bytes) -> str:
    return f"{len(body)} bytes with the checksum {zlib.crc32(body)}"


class Connection:
    """An HTTP connection that shows how much of a response has arrived."""

    def __init__(self, link: socket.socket) -> None:
        self.link = link
        self.parser = h11.Connection(h11.CLIENT)

    def send(self, method: str, headers: list[tuple[str, str]], body: bytes = b"") -> None:
        self.head, self.body = None, bytearray()
        self.is_complete = self.is_over = False
        events = [h11.Request(method=method, target="/", headers=[("Host", "localhost"), *headers])]
        for start in range(0, len(body), UPLOAD_CHUNK_BYTES):
            events.append(h11.Data(body[start : start + UPLOAD_CHUNK_BYTES]))
        self.link.sendall(b"".join(map(self.parser.send, [*events, h11.EndOfMessage()])))

    def receive(self) -> None:
        try:
            self.parser.receive_data(self.link.recv(1 << 20))
            while not self.is_over and (event := self.parser.next_event()) is not h11.NEED_DATA:
                if isinstance(event, h11.Response):
                    self.head = event
                elif isinstance(event, h11.Data):
                    self.body += event.data
                elif not isinstance(event, h11.InformationalResponse):
                    self.is_over, self.is_complete = True, isinstance(event, h11.EndOfMessage)
        except h11.RemoteProtocolError, ConnectionError:
            self.is_over = True

    def has_seen(self, ask: Ask) -> bool:
        if self.is_over or ask.is_end_due or ask.action == "finish":
            return self.is_over
        return not ask.is_head_due or (self.head is not None and len(self.body) >= ask.due_bytes)

    def response(self) -> Response | None:
        if self.head is None:
            return None
        own = [b": ".join(one).decode() for one in self.head.headers if one[0] not in OF_THE_SERVER]
        status = f"{self.head.status_code} {self.head.reason.decode()}"
        return Response(status, own, describe(self.body), self.is_complete)

    def close(self, resets: bool) -> None:
        if resets and self.link.fileno() >= 0:
            self.link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.link.close()
        self.is_over = True

    def try_next_request(self) -> str:
        if self.parser.their_state is not h11.DONE:
            return "not offered"
        self.parser.start_next_cycle()
        with suppress(ConnectionError):
            self.send("GET", [])
            while not self.is_over:
                self.receive()
        if self.head is None and not self.parser.trailing_data[0]:
            return "closed"
        return "answered" if self.body == b"idle" else "garbled"


class Visit:
    """One program on one server."""

    def __init__(self, program: Program, connection: Connection, listener: socket.socket) -> None:
        self._program, self._connection, self._listener = program, connection, listener
        self._app: socket.socket | None = None
        self._unread = b""
        self._journal: list[str] = []
        self._asks: list[Ask] = []
        self._left_at: Ask | None = None
        self._is_app_done = False

    def run(self, patience_s: float) -> None:
        """Go on until the response and the application have ended, or nothing more happens."""
        connection = self._connection
        self._send_request()
        while not (self._is_app_done and connection.is_over):
            links = [
                self._app or self._listener,
                *([] if connection.is_over else [connection.link]),
            ]
            ready = select.select(links, [], [], patience_s)[0]
            if not ready:
                waiting = self._asks or ("the response" if self._is_app_done else "the application")
                self._journal.append(f"STUCK: waiting for {waiting}")
                return
            if connection.link in ready:
                connection.receive()
                if connection.is_over and self._program.client != "keeps":
                    self._close()
            if self._listener in ready:
                self._app = self._listener.accept()[0]
            elif self._app in ready:
                self._read_journal()
            while self._asks and connection.has_seen(self._asks[0]):
                self._act(self._asks.pop(0))

    def outcome(self, server: HttpClient) -> Outcome:
        """Release the application, and wait until the server's only worker is free."""
        connection, left_at = self._connection, self._left_at
        if left_at is not None:
            connection.head = connection.head if left_at.is_head_due else None
            del connection.body[left_at.due_bytes :]
            connection.is_complete &= left_at.is_end_due
        response, next_request = connection.response(), None
        if self._app is not None:
            self._app.shutdown(socket.SHUT_WR)
        if self._program.client == "keeps" and connection.is_complete and left_at is None:
            next_request = connection.try_next_request()
        self._close()
        assert server.get("/").body == b"idle"
        while self._app and select.select([self._app], [], [], 0)[0] and self._read_journal():
            pass
        if select.select([self._listener], [], [], 0)[0]:
            self._journal.append("called again")
        return Outcome(response, self._journal, left_at is not None, next_request)

    def close(self) -> None:
        if self._app is not None:
            self._app.close()

    def _send_request(self) -> None:
        program = self._program
        headers = [("X-Program", json.dumps(program)), ("X-Journal", self._listener.getsockname())]
        if program.is_upload_chunked:
            headers.append(("Transfer-Encoding", "chunked"))
        elif program.upload_bytes:
            headers.append(("Content-Length", str(program.upload_bytes)))
        self._connection.send(program.method, headers, CONTENT[: program.upload_bytes])

    def _read_journal(self) -> bool:
        """Return False if the application has closed the journal."""
        data = b""
        with suppress(ConnectionError):
            data = self._app.recv(1 << 16)
        *lines, self._unread = (self._unread + data).split(b"\n")
        for kind, *details in map(json.loads, lines):
            if kind == "note":
                self._journal += details
            elif kind == "ask":
                self._asks.append(Ask(*details))
            self._is_app_done |= kind == "done"
        if not data:
            self._app.close()
            self._app = None
        return bool(data)

    def _act(self, ask: Ask) -> None:
        with suppress(OSError):  # the connection may be closed
            if ask.action == "half-close":
                self._connection.link.shutdown(socket.SHUT_WR)
        if ask.action == "leave":
            self._left_at = ask
            self._close()
        if self._app is not None:
            with suppress(ConnectionError):
                self._app.send(b"!")

    def _close(self) -> None:
        self._connection.close(resets=self._program.client == "resets")


def observe(server: HttpClient, program: Program, patience_s: float) -> Outcome:
    """Run the program on a server with one worker."""
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        listener = stack.enter_context(socket.create_server(f"{folder}/j", family=socket.AF_UNIX))
        visit = Visit(program, Connection(stack.enter_context(server.connect())), listener)
        stack.callback(visit.close)
        visit.run(patience_s)
        return visit.outcome(server)
