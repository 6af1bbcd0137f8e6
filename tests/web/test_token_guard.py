"""The guard that requires a token, called in this process."""

import asyncio
from unittest.mock import Mock

from balancer.web import guards
from balancer.web.access import MISSING
from tests.support.waiting import NEVER_S


def test_the_whole_body_is_read_before_a_request_is_refused(monkeypatch):
    async def receive():
        events.append("read")
        return {"type": "http.request", "body": b"x", "more_body": len(events) < 3}

    async def send(message):
        events.append(message.get("status"))

    monkeypatch.setattr(guards, "SKIP_BODY_S", NEVER_S)
    events, app = [], Mock()
    access = Mock(hosts=None, tokens=Mock(refusal=lambda token: MISSING))
    scope = {"type": "http", "method": "POST", "scheme": "http", "path": "/", "client": None}
    scope |= {"raw_path": b"/", "query_string": b"", "headers": [(b"host", b"localhost")]}
    asyncio.run(guards.guarded(app, access)(scope, receive, send))
    assert events[:4] == ["read", "read", "read", 401]
    app.assert_not_called()
