"""The startup and the shutdown of an ASGI application."""

import asyncio
from contextlib import suppress

import pytest

from balancer import current
from balancer.worker.app import asgi
from tests.support.waiting import NEVER_S, PATIENCE_S
from tests.unit.worker.app.in_process import (
    START,
    asgi_of,
    body_message,
    serving,
)


@pytest.mark.parametrize(("task_s", "stop_grace_s"), [(0.02, NEVER_S), (NEVER_S, 0.01)])
def test_background_tasks_keep_their_requests_and_end_before_the_shutdown(
    task_s, stop_grace_s, monkeypatch, capsys
):
    monkeypatch.setattr(asgi, "CLEANUP_SHARE_OF_GRACE", PATIENCE_S / stop_grace_s)
    steps = []

    async def app(scope, receive, send):
        if scope["type"] == "lifespan":
            for _ in range(2):
                steps.append((await receive())["type"])
                await send({"type": f"{steps[-1]}.complete"})
            return
        scope["state"].setdefault("owner", current().id)
        await asgi_of(START, body_message(b"ok"))(scope, receive, send)
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(task_s)
        await asyncio.sleep(0.01)  # a cancelled task may clean up
        steps.append((current().id, scope["state"]["owner"]))

    with serving(app, stop_grace_s) as balancer:
        for name in "ab":
            balancer.begin(name)
    assert steps[0::3] == ["lifespan.startup", "lifespan.shutdown"]
    assert sorted(steps[1:3]) == [("a", "a"), ("b", "b")]
    assert ("raise --stop-grace" in capsys.readouterr().err) == (task_s == NEVER_S)


@pytest.mark.parametrize("has_lifespan", [False, True])
def test_an_exception_in_a_lifespan_is_logged_if_the_application_has_one(has_lifespan, capsys):
    async def app(scope, receive, send):
        if has_lifespan:
            await receive()
        raise KeyError("no model")

    with serving(app):
        pass
    assert ("KeyError: 'no model'" in capsys.readouterr().err) == has_lifespan


def test_a_failed_startup_is_raised():
    async def app(scope, receive, send):
        await receive()
        await send({"type": "lifespan.startup.failed", "message": "Traceback\nno database"})

    with pytest.raises(RuntimeError, match="startup failed: no database"), serving(app):
        pass
