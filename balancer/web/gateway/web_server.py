"""Run the HTTP server of the gateway, and follow what the launcher says about the cluster."""

import asyncio
import socket

from starlette.types import ASGIApp

from balancer.control.channel import Message
from balancer.web.access import Access
from balancer.web.connection_limits import HttpServer
from balancer.web.gateway import own_errors
from balancer.web.gateway.app_requests import AppRequests
from balancer.web.gateway.cluster_paths import ClusterPaths
from balancer.web.gateway.connection_pool import ConnectionPool
from balancer.web.gateway.documentation import Documentation
from balancer.web.gateway.function_requests import FunctionRequests
from balancer.web.gateway.health import RESERVED_PATHS, SHORT_PATHS, Health
from balancer.web.gateway.http_connection import GatewayProtocol, refuse
from balancer.web.guards import guarded, require_known_host, require_token
from balancer.web.server_process import Commands
from balancer.web.trusted_proxies import TrustedProxies


async def serve(
    configuration: Message, access: Access, listener: socket.socket, commands: Commands
) -> None:
    """Serve until the launcher says stop or is gone."""
    paths = ClusterPaths(configuration["cluster"])
    clients = ConnectionPool(configuration["bind"], paths)
    if not configuration["checks_host"]:
        access.hosts = None
    compose = _for_app if configuration["serves_app"] else _for_functions
    paths.is_draining = configuration["is_draining"]
    server = HttpServer(compose(configuration, access, clients, paths), GatewayProtocol)

    def leave_connections_to_next_cluster() -> None:
        if configuration["has_passed_socket"] and paths.is_draining:
            server.stop_accepting()

    leave_connections_to_next_cluster()

    async def follow_commands() -> None:
        async for message in commands:  # also after "stop", because reading answers the pings
            match message:
                case {"op": "update", "cluster": cluster}:
                    paths.update(cluster)
                case {"op": "drain"}:
                    paths.drain()
                    leave_connections_to_next_cluster()
                case {"op": "stop"}:
                    clients.close()
                    server.stop()

    async with asyncio.TaskGroup() as group:
        following = group.create_task(follow_commands())
        reporting = group.create_task(own_errors.report(access.log))
        await server.serve_at(listener, access)
        reporting.cancel()
        following.cancel()


def _for_functions(
    configuration: Message, access: Access, clients: ConnectionPool, paths: ClusterPaths
) -> ASGIApp:
    documentation = Documentation(configuration["name"], paths, needs_token=bool(access.tokens))
    app = guarded(FunctionRequests(clients, paths, documentation, access.log), access, refuse)
    return Health(configuration["name"], paths).before(app, SHORT_PATHS + RESERVED_PATHS)


def _for_app(
    configuration: Message, access: Access, clients: ConnectionPool, paths: ClusterPaths
) -> ASGIApp:
    """Leave origins, methods and headers to the application. Check only what options ask for."""
    health = Health(configuration["name"], paths)
    directory = configuration["runtime_directory"]
    retry_post = configuration["retry_post"]
    app: ASGIApp = AppRequests(clients, paths, health, access.log, retry_post, directory)
    if proxies := configuration["trusted_proxies"]:
        app = TrustedProxies(app, proxies)
    app = require_known_host(require_token(app, access, refuse), access.hosts, refuse)
    return health.before(app, RESERVED_PATHS)
