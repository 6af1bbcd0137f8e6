"""Applications that wait for their client to leave, die meanwhile, or hang."""

import asyncio
import os
import signal
import time
from contextlib import suppress

from balancer.worker.app.exchange import SILENCE_S
from balancer.worker.sockets import keyed_inbox
from tests.support.handlers.bare_apps import note
from tests.support.waiting import NEVER_S


async def app(scope, receive, send):
    assert scope["type"] == "http"
    file = scope["query_string"].decode()
    await receive()
    if scope["path"] == "/listens":
        note(file, "begun")
        note(file, (await receive())["type"])
    elif scope["path"] == "/dies" and note(file, "run") == 1:
        await die_with_an_unread_answer(receive)
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"%d" % os.getpid()})


async def die_with_an_unread_answer(receive):
    from balancer.worker.app.one_at_a_time import Lane

    Lane.receive_continuation = lambda *_: None
    with suppress(TimeoutError):
        await asyncio.wait_for(receive(), 4 * SILENCE_S)
    os.kill(os.getpid(), signal.SIGKILL)


def hangs_after_a_part(environ, start_response):
    keyed_inbox.CLEANUP_TIMEOUT_S = 1.0
    start_response("200 OK", [])
    yield b"begun"
    if environ["PATH_INFO"] == "/hangs":
        time.sleep(NEVER_S)
