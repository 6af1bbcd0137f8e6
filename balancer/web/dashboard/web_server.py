"""Run the web server of the dashboard beside the task that watches the cluster."""

import asyncio
import socket

from balancer.control.channel import Message
from balancer.web.access import Access
from balancer.web.connection_limits import LimitedProtocol, Server
from balancer.web.dashboard.event_stream import LiveState
from balancer.web.dashboard.routes import Application
from balancer.web.guards import guarded
from balancer.web.server_process import Commands


async def serve(
    configuration: Message, access: Access, listener: socket.socket, commands: Commands
) -> None:
    """Serve until the process is killed or a task fails; the launcher then starts a new process."""
    token = configuration["token"]
    state = LiveState(configuration["name"], is_admin=bool(token))
    app = guarded(Application(state, token).asgi, access, probes=("/healthz", "/readyz"))
    server = Server(app, LimitedProtocol)
    async with asyncio.TaskGroup() as group:
        group.create_task(state.watcher.run())
        group.create_task(server.serve_at(listener, access))
        async for _ in commands:
            pass  # none is meant for the dashboard, but reading them answers the pings
