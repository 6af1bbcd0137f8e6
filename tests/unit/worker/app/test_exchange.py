"""How the parts of a response travel to the balancer, for WSGI and ASGI alike."""

import threading
from itertools import count

import pytest

from balancer.worker.app.exchange import CHUNK_BYTES_MAX
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.unit.worker.app.in_process import (
    END,
    START,
    Failed,
    asgi_of,
    body_message,
    serving,
    wsgi_of,
)


def of_kind(kind, parts):
    """Return an application that sends these parts. The ASGI one blocks its loop between them."""

    async def app(scope, receive, send):
        await asgi_of(START)(scope, receive, send)
        for part in parts:
            await send(body_message(part, more_body=True))
        await send(body_message(b""))

    return app if kind == "asgi" else wsgi_of([], parts)


@pytest.mark.parametrize("kind", ["wsgi", "asgi"])
def test_ready_parts_travel_together_and_wait_for_no_later_one(kind):
    has_written, may_go_on = threading.Event(), threading.Event()

    def parts():
        yield from [b"x"] * 1000
        has_written.set()
        may_go_on.wait(NEVER_S)
        yield b"last"

    with serving(of_kind(kind, parts())) as balancer:
        try:
            assert balancer.begin()[2] == b"x"
            assert has_written.wait(PATIENCE_S)
            assert balancer.next() == b"x" * 999
        finally:
            may_go_on.set()
        assert b"".join(filter(None, balancer.rest())) == b"last"


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["wsgi", "asgi"])
def test_an_application_is_never_more_than_a_chunk_ahead_of_its_reader(kind):
    part, written = bytes(CHUNK_BYTES_MAX // 4), []

    def parts():
        for number in range(100):
            written.append(number)
            yield part

    with serving(of_kind(kind, parts())) as balancer:
        taken = len(balancer.begin()[2]) // len(part)
        while taken < 90:
            wait_until(lambda taken=taken: len(written) >= taken + 4)
            assert len(written) == taken + 4
            taken += len(balancer.next()) // len(part)
        assert balancer.close() == END


@pytest.mark.parametrize("kind", ["wsgi", "asgi"])
def test_parts_before_an_error_are_delivered(kind):
    def parts():
        yield from (b"a", b"b", b"c")
        raise KeyError

    with serving(of_kind(kind, parts())) as balancer:
        body = balancer.begin()[2]
        while body != b"abc":
            body += balancer.next()
        with pytest.raises(Failed, match="KeyError"):
            balancer.rest()


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["wsgi", "asgi"])
def test_the_ping_of_a_new_balancer_ends_a_stream(kind):
    with serving(of_kind(kind, (bytes(1 << 16) for _ in count()))) as balancer:
        balancer.begin()
        assert balancer.ask({"op": "ping"}).keys() == {"max_body"}
