"""The page "MCP servers", with the real package ``mcp`` and its client.

It is in no tier, because that package is large. The page installs it into this environment, and
uses the default ports.
"""

import asyncio
import sys
from contextlib import closing, suppress
from pathlib import Path

import mcp
import pytest

from tests.support.manual.pages import MCP
from tests.support.manual.reader import Reader
from tests.support.waiting import PATIENCE_S
from tests.support.web.servers import cluster

pytestmark = [pytest.mark.real_programs, pytest.mark.real_limits]

SERVER = "tests.system.concurrency.programs.mcp_hangs:app"
OPTIONS = ("--concurrency", "128", "--stop-grace", "1s")


def test_the_page_does_what_it_shows(tmp_path):
    with closing(Reader(tmp_path, Path(sys.prefix))) as reader:
        reader.follow(MCP)


async def call(server, mode, tool, timeout_s=PATIENCE_S, **arguments):
    url = f"http://{server.host}/mcp"
    async with mcp.Client(url, mode=mode, read_timeout_seconds=PATIENCE_S) as client:
        result = await client.call_tool(tool, arguments, read_timeout_seconds=timeout_s)
        return int(result.content[0].text)


@pytest.mark.parametrize("mode", ["auto", "legacy"])
def test_healthy_calls_are_answered_after_a_hundred_hung_ones(mode):
    async def hang():
        # The client gives up after the tool's response has become an event stream.
        with suppress(Exception):
            await call(server, mode, "hang", timeout_s=20)

    async def hang_often():
        await asyncio.gather(*[hang() for _ in range(100)])

    with cluster(SERVER, *OPTIONS, "--background-timeout", "2s", workers=1) as server:
        first = asyncio.run(call(server, mode, "pid"))
        asyncio.run(hang_often())
        server.cluster.wait_for_log("replaced after")
        assert "mcp_hangs.py" in server.cluster.log()
        pids = [asyncio.run(call(server, mode, "pid")) for _ in range(5)]
        assert first not in pids


@pytest.mark.parametrize("mode", ["auto", "legacy"])
def test_slow_tools_whose_clients_wait_keep_their_worker(mode):
    async def call_slowly():
        return await asyncio.gather(*[call(server, mode, "pid", after_s=20) for _ in range(5)])

    with cluster(SERVER, *OPTIONS, "--background-timeout", "2s", workers=1) as server:
        first = asyncio.run(call(server, mode, "pid"))
        assert asyncio.run(call_slowly()) == [first] * 5
        assert "a thread still works" not in server.cluster.log()
