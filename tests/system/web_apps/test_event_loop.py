"""An ASGI application has one event loop, which runs from its import to its shutdown."""

import pytest

from tests.support.cluster import command_here
from tests.support.waiting import wait_until
from tests.support.web.servers import cluster

APP = """
import asyncio, os
ticks = []
os.environ["IMPORTS"] = os.environ.get("IMPORTS", "") + "x"

async def tick():
    while True:
        ticks.append(asyncio.get_running_loop())
        await asyncio.sleep(0.01)

async def app(scope, receive, send):
    assert scope["type"] == "http"
    ticks_here = ticks.count(asyncio.get_running_loop())
    await send({"type": "http.response.start", "status": 200})
    body = f"[{ticks_here}, {len(os.environ['IMPORTS'])}]"
    await send({"type": "http.response.body", "body": body.encode()})
"""
STARTS = {
    "current loop": "task = asyncio.get_event_loop().create_task(tick())",
    "running loop": "task = asyncio.create_task(tick())",
    "own loop": "loop = asyncio.new_event_loop(); asyncio.set_event_loop(loop)\n"
    "task = loop.create_task(tick())",
    "factory": "served = app\ndef app():\n    ticks.append(asyncio.create_task(tick()))\n"
    "    return served",
}


@pytest.mark.parametrize(
    ("start", "options"),
    [
        *((start, []) for start in STARTS),
        ("current loop", ["--preload"]),
        ("running loop", ["--preload"]),
    ],
)
def test_a_task_of_the_import_runs_on_the_loop_of_the_requests(start, options, tmp_path):
    (tmp_path / "shop.py").write_text(APP + STARTS[start])
    with cluster("shop:app", *options, workers=1, cwd=tmp_path) as server:
        wait_until(lambda: server.get("/").json[0] > 5, what="the task")
        assert server.get("/").json[1] == 1, "a failed import has left its traces"


def test_an_import_may_run_a_loop_of_its_own(tmp_path):
    (tmp_path / "shop.py").write_text(APP + "asyncio.run(asyncio.sleep(0))")
    with cluster("shop:app", workers=1, cwd=tmp_path) as server:
        assert server.get("/").json == [0, 1]


def test_the_check_accepts_an_import_that_needs_a_running_loop(tmp_path, monkeypatch):
    (tmp_path / "shop.py").write_text(APP + STARTS["running loop"])
    monkeypatch.chdir(tmp_path)
    assert command_here("check", "--app", "shop:app").returncode == 0
