"""An MCP server with the default settings of the package ``mcp``, for both HTTP transports."""

import asyncio

from mcp.server.mcpserver import Context, MCPServer
from pydantic import BaseModel

server = MCPServer("shop")
meeting = asyncio.Barrier(3)


class Name(BaseModel):
    name: str


@server.tool()
def add(a: int, b: int) -> int:
    return a + b


@server.tool()
async def meet(context: Context) -> int:
    """Report progress, and end only when two other calls have come."""
    await context.report_progress(1, 2)
    return await meeting.wait()


@server.tool()
async def greet(context: Context) -> str:
    """Ask the client, whose answer is a request of its own."""
    answer = await context.elicit("Who is there?", Name)
    return f"Hello, {answer.data.name}"


streamable = server.streamable_http_app()
sse = server.sse_app()
