"""A web server in a thread, with any ASGI application and a clock that only the test moves."""

import asyncio
import http.client
import socket
import ssl
import threading
from contextlib import ExitStack
from unittest.mock import Mock

from balancer.protocol.net.keys.certificate import Certificate
from balancer.protocol.net.listener import listen_tcp, listen_unix
from balancer.web import connection_limits, http_protocol
from balancer.web.connection_limits import HttpServer
from balancer.web.dashboard.asgi_handler import answer_with
from balancer.web.gateway.web_server import GatewayProtocol
from tests.support.waiting import PATIENCE_S


class Served(ExitStack):
    """Serves ``self.handler``, or else ``self.app``. ``errors`` has what would be logged."""

    def __init__(self, monkeypatch, files=None, protocol=GatewayProtocol, path=None):
        super().__init__()
        self.app, self.files, self.now, self.errors = None, files, 0.0, []
        self._clients, self.handler = [], None
        for module in (connection_limits, http_protocol):
            monkeypatch.setattr(module, "monotonic", lambda: self.now)
        self._server = HttpServer(self._answer, protocol)
        self.connections = self._server.state.connections
        self.path = path
        listener = listen_unix(path, 0o600) if path else listen_tcp("127.0.0.1", 0)
        self._listener = self.enter_context(listener)
        runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)
        self._loop = runner.get_loop()
        self._loop.set_exception_handler(lambda loop, error: self.errors.append(error))
        self._thread = threading.Thread(target=self._run, args=(runner,))
        self._thread.start()
        self.callback(self.stop)

    def _answer(self, exchange):
        return (self.handler and self.handler(exchange)) or answer_with(self.app, exchange)

    def _run(self, runner):
        certificate = self.files and Certificate(self.files["tls_cert"], self.files["tls_key"])
        with runner:
            runner.run(self._server.serve_at(self._listener, Mock(certificate=certificate)))

    def stop(self):
        if self._thread.is_alive():
            self._loop.call_soon_threadsafe(self._server.stop)
        self._thread.join(PATIENCE_S)
        assert not self._thread.is_alive()

    def pass_time(self, seconds):
        """Move the clock, with a check of the limits before and after."""

        async def move():
            self._server.check_limits()
            self.now += seconds
            self._server.check_limits()

        for client in () if self.path else self._clients:
            if client.fileno() >= 0:  # a delayed acknowledgement would take all of this time
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
        asyncio.run_coroutine_threadsafe(move(), self._loop).result(PATIENCE_S)

    def connect(self, data=b""):
        client = socket.socket(self._listener.family)
        client.settimeout(PATIENCE_S)
        client.connect(self._listener.getsockname())
        if not self.path:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.files:
            context = ssl.create_default_context(cafile=self.files["tls_cert"])
            client = context.wrap_socket(
                client, server_hostname="127.0.0.1", suppress_ragged_eofs=False
            )
        self._clients.append(client)
        self.enter_context(client).sendall(data)
        return client


def head(*lines, first="POST / HTTP/1.1"):
    return "\r\n".join([first, "Host: here", *lines, "", ""]).encode()


def begin(client):
    response = http.client.HTTPResponse(client)
    response.begin()
    return response


def answer(client):
    with begin(client) as response:
        return response.status, response.read()


def read_all(client):
    return b"".join(iter(lambda: client.recv(1 << 16), b""))


def responding(*parts, status=200, headers=(), then=None):
    """Return an application that does not read the body. It awaits ``then()`` before its end."""

    async def app(scope, receive, send):
        await send({"type": "http.response.start", "status": status, "headers": headers})
        for part in parts:
            await send({"type": "http.response.body", "body": part, "more_body": True})
        if then:
            await then()
        await send({"type": "http.response.body"})

    return app
