"""An MCP server and Gradio with their own clients. Give pytest the path of this file to run it.

Both keep sessions in memory, and their clients send requests while an event stream is open. So they
need one worker that takes several requests. Each test also runs on uvicorn, which shows whether a
failure comes from a new version of the program.

They are in neither tier, because they need the large packages ``mcp`` and ``gradio``.
"""

import asyncio
from contextlib import closing, contextmanager

import gradio_client
import mcp
import pytest
from mcp.client.sse import sse_client
from mcp.types import ElicitResult

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web import browser
from tests.support.web.servers import cluster, other_server

pytestmark = pytest.mark.real_programs

PROGRAMS = "tests.system.concurrency.programs"
NO_TELEMETRY = {"GRADIO_ANALYTICS_ENABLED": "False", "HF_HUB_DISABLE_TELEMETRY": "1"}
ONLY_LOOPBACK = ("--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
"""Switches for Chromium. Gradio's page refers to fonts and scripts on other hosts."""


@pytest.fixture(scope="module", params=["cluster", "uvicorn"])
def server_name(request):
    with pytest.MonkeyPatch.context() as patch:
        for name, value in NO_TELEMETRY.items():
            patch.setenv(name, value)
        yield request.param


@contextmanager
def serving(server_name, app):
    """Yield the URL of the application."""
    if server_name == "uvicorn":
        with other_server("uvicorn", f"{PROGRAMS}.{app}") as server:
            yield f"http://{server.host}"
        return
    with cluster(f"{PROGRAMS}.{app}", "--concurrency", "32", *LONG_TIMEOUTS, workers=1) as server:
        yield f"http://{server.host}"
        assert "Traceback" not in server.cluster.log()


# --- MCP ----------------------------------------------------------------------------------------


@pytest.fixture(scope="module", params=["streamable", "sse"])
def connect(request, server_name):
    """Return a function that makes a client of the MCP server."""
    with serving(server_name, f"mcp_server:{request.param}") as url:

        def make_client(**options):
            transport = sse_client(f"{url}/sse") if request.param == "sse" else f"{url}/mcp"
            return mcp.Client(transport, read_timeout_seconds=PATIENCE_S, **options)

        yield make_client


@pytest.mark.parametrize("mode", ["auto", "legacy"])
def test_the_calls_of_three_mcp_clients_run_at_the_same_time(connect, mode):
    progress = []

    async def note(done, total, message):
        progress.append((done, total))

    async def visit():
        async with connect(mode=mode) as client:
            added = await client.call_tool("add", {"a": 1, "b": 2})
            assert added.structured_content == {"result": 3}
            met = await client.call_tool("meet", progress_callback=note)
            return met.structured_content["result"]

    async def visit_together():
        return await asyncio.gather(visit(), visit(), visit())

    assert sorted(asyncio.run(visit_together())) == [0, 1, 2]
    assert progress == [(1, 2)] * 3


def test_an_mcp_tool_gets_the_answer_to_its_question(connect):
    async def answer(context, question):
        return ElicitResult(action="accept", content={"name": "world"})

    async def visit():
        async with connect(mode="legacy", elicitation_callback=answer) as client:
            return await client.call_tool("greet")

    assert asyncio.run(visit()).structured_content == {"result": "Hello, world"}


# --- Gradio -------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def gradio_url(server_name):
    with serving(server_name, "gradio_page:app") as url:
        yield url


def visitor(url):
    return closing(gradio_client.Client(url, verbose=False, analytics_enabled=False))


def test_gradio_keeps_a_state_for_each_client(gradio_url):
    def remember(client, word):
        return client.submit(word, api_name="/remember").result(PATIENCE_S)

    with visitor(gradio_url) as first, visitor(gradio_url) as second:
        assert remember(first, "one") == "one"
        assert remember(second, "other") == "other"
        assert remember(first, "two") == "one two"


def test_gradio_streams_the_results_of_a_generator(gradio_url):
    with visitor(gradio_url) as client:
        job = client.submit("abc", api_name="/spell")
        wait_until(job.done, what="the end of the job")
        assert job.outputs() == ["a", "ab", "abc"]


def test_gradio_keeps_a_state_for_a_browser(gradio_url, tmp_path, monkeypatch):
    monkeypatch.setattr(browser, "SWITCHES", (*browser.SWITCHES, *ONLY_LOOPBACK))
    with browser.chromium(tmp_path) as window:
        window.open(gradio_url)
        wait_until(lambda: window.count("#word textarea"), what="the page")
        for keys, sentence in (("a", "a"), ("b", "a ab")):
            window.find("#word textarea").send_keys(keys)
            window.click("#remember")
            window.wait_for_text("#sentence", sentence)
