"""Run the HTTP server of the gateway, and follow what the launcher says about the cluster."""

import asyncio
import socket
from collections.abc import Mapping

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from balancer.control.channel import Message
from balancer.web.access import Access
from balancer.web.connection_limits import LimitedProtocol, Server
from balancer.web.gateway.application import Application
from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.gateway.connection_pool import ConnectionPool
from balancer.web.gateway.documentation import Documentation
from balancer.web.gateway.http_response import Refusal
from balancer.web.guards import guarded
from balancer.web.server_process import Commands

KEEP_ALIVE_S = 75
"""How long an idle connection is kept. A client that reuses one just as it is closed loses its
request, so this is longer than what most clients keep one for."""


def _refuse(status: int, error: str, headers: Mapping[str, str] | None) -> Response:
    return Refusal(status, error, "refused", headers=headers).response()


class GatewayProtocol(LimitedProtocol):
    """An HTTP connection of the gateway. Its limits allow more clients, and large bodies on slow
    lines."""

    connections_max = 500
    request_timeout_s = 60.0
    stalled_reader_timeout_s = 60.0

    def refuse_connection(self) -> None:
        """Refuse the first request of this connection, so that its client learns why."""
        if len(self.connections) > 2 * self.connections_max:
            super().refuse_connection()
            return
        application = self.app

        async def refuse_once(scope: Scope, receive: Receive, send: Send) -> None:
            self.app = application
            error = f"{self.connections_max} connections are in use: try again later"
            await _refuse(503, error, {"Retry-After": "1"})(scope, receive, send)

        self.app = refuse_once


async def serve(
    configuration: Message, access: Access, listener: socket.socket, commands: Commands
) -> None:
    """Serve until the launcher says stop or is gone."""
    paths = ClusterPaths(configuration["cluster"])
    clients = ConnectionPool(configuration["bind"])
    documentation = Documentation(configuration["name"], paths, needs_token=bool(access.tokens))
    application = Application(clients, paths, documentation)
    paths.is_draining = configuration["is_draining"]
    server = Server(
        guarded(application, access, _refuse),
        GatewayProtocol,
        timeout_keep_alive=KEEP_ALIVE_S,
        timeout_graceful_shutdown=1,
    )
    serving = asyncio.create_task(server.serve_at(listener, access))
    async for message in commands:
        match message:
            case {"op": "update", "cluster": cluster}:
                paths.update(cluster)
            case {"op": "drain"}:
                paths.drain()
            case {"op": "stop"}:
                clients.close()
                server.should_exit = True
                await serving
                return
