"""An MCP server whose plain tools run in its threads."""

import os
import threading
import time

from mcp.server.mcpserver import MCPServer

server = MCPServer("hangs")


@server.tool()
def hang() -> int:
    threading.Event().wait()


@server.tool()
def pid(after_s: float = 0) -> int:
    time.sleep(after_s)
    return os.getpid()


app = server.streamable_http_app()
