"""Run the HTTP server of the gateway, and follow what the launcher says about the cluster."""

import asyncio
import socket

from balancer.control.channel import Message
from balancer.web.access import Access
from balancer.web.connection_limits import Server
from balancer.web.gateway.application import Application
from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.gateway.connection_pool import ConnectionPool
from balancer.web.gateway.documentation import Documentation
from balancer.web.gateway.http_connection import KEEP_ALIVE_S, GatewayProtocol, refuse
from balancer.web.guards import guarded
from balancer.web.server_process import Commands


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
        guarded(application, access, refuse),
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
