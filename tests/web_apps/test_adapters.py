"""The rules of PEP 3333 and ASGI that frameworks rarely show, without a cluster."""

import asyncio
import io
import sys
from contextlib import suppress
from functools import partial
from wsgiref.validate import validator

import pytest

from balancer import current
from balancer.wire.encoding import unpack
from balancer.wire.http_messages import status_of
from balancer.wire.worker_messages import encode_value
from balancer.worker.app import asgi, loading, wsgi
from balancer.worker.app.exchange import CHUNK_BYTES_MAX
from balancer.worker.app.loading import import_app, load_app
from balancer.worker.async_handlers import process_loop
from balancer.worker.handler import Current, current_request
from balancer.worker.loading.handler_import import UnknownHandler, import_handler
from tests.support.waiting import NEVER_S, PATIENCE_S

TEXT = [("Content-Type", "text/plain")]
START = {"type": "http.response.start", "status": 200}


def request(**fields):
    usual = {
        "method": "GET",
        "raw_path": b"/",
        "query_string": b"",
        "http_version": "1.1",
        "scheme": "http",
        "client": ["127.0.0.1", 1],
        "server": ["127.0.0.1", 80],
        "headers": [[b"host", b"a"]],
        "body": b"",
    }
    return usual | fields


def handler_of(app, stop_grace_s=NEVER_S):
    return load_app(app, 1 << 20, stop_grace_s)


def begin(app, **fields):
    return handler_of(app).begin_stream(request(**fields))


def wsgi_of(headers, body, status="200 OK"):
    def app(environ, start_response):
        start_response(status, headers)
        return body

    return app


def body_message(body, more_body=False):
    return {"type": "http.response.body", "body": body, "more_body": more_body}


def asgi_of(*messages):
    async def app(scope, receive, send):
        assert scope["type"] == "http"
        for message in messages:
            await send(message)

    return app


@pytest.mark.parametrize("status", [200, 255, 256, 404, 999])
def test_the_balancer_reads_the_status_of_a_packed_response(status):
    [packed] = encode_value([status, [], b""])
    assert status_of(packed) == unpack(packed)[0] == status


# --- WSGI -----------------------------------------------------------------------------------------


def test_the_validator_accepts_the_variables_of_a_request():
    seen = {}

    @validator
    def app(environ, start_response):
        seen.update(environ, body=environ["wsgi.input"].read(2))
        start_response("200 OK", [*TEXT, ("Content-Length", "2")])
        return [b"ok"]

    headers = [b"cookie: a=1", b"cookie: b=2", b"x-a: 1", b"x_a: 2", b"x-a: \xe9"]
    headers += [b"content-type: a/b", b"transfer-encoding: chunked"]
    fields = {"raw_path": b"/%C3%BC%2F", "query_string": b"a=%20", "method": "POST", "body": b"hi"}
    assert begin(app, headers=[one.split(b": ") for one in headers], **fields)[2] == b"ok"
    expected = {"PATH_INFO": "/Ã¼/", "QUERY_STRING": "a=%20", "CONTENT_LENGTH": "2", "body": b"hi"}
    expected |= {"HTTP_COOKIE": "a=1; b=2", "HTTP_X_A": "1,é", "CONTENT_TYPE": "a/b"}
    assert {name: seen[name] for name in expected} == expected


def test_each_block_is_sent_before_the_next_is_made_and_the_result_is_closed():
    steps = []

    def app(environ, start_response):
        try:
            yield b""
            start_response("200 OK", [("Connection", "keep-alive")])(b"written ")
            yield b"first"
            steps.append("second")
            yield b"second"
        finally:
            steps.append("closed")

    chunks = begin(app)
    assert (next(chunks), steps) == ([200, [], b"written first"], [])
    chunks.close()
    assert steps == ["closed"]


@pytest.mark.parametrize("has_begun", [False, True])
def test_an_error_replaces_the_head_only_before_the_body(has_begun):
    def app(environ, start_response):
        start_response("200 OK", TEXT)
        yield b"begun" if has_begun else b""
        try:
            raise KeyError
        except KeyError:
            start_response("500 Oops", [], sys.exc_info())
        yield b"sorry"

    chunks = begin(app)
    if has_begun:
        with pytest.raises(KeyError):
            list(chunks)
    else:
        assert next(chunks) == [500, [], b"sorry"]


@pytest.mark.parametrize(
    ("app", "error"),
    [
        (wsgi_of([("X", "a\r\nSet-Cookie: b")], []), "HTTP does not allow"),
        (wsgi_of([("X Y", "a")], []), "HTTP does not allow"),
        (wsgi_of([("Content-Length", "-1")], []), "must be a number"),
        (wsgi_of([("Content-Length", "5")], [b"abc"]), "lacks 2 bytes"),
        (wsgi_of([], [], "100 Continue"), "from 200 to 999"),
        (wsgi_of([], ["text"]), "bytes-like"),
        (lambda environ, start_response: [b"a"], "has not begun"),
        (asgi_of(), "without completing"),
        (asgi_of(START), "without completing"),
        (asgi_of(body_message(b"a")), "expected the ASGI message http.response.start"),
        (asgi_of(START | {"headers": [("a", "b")]}), "string"),
    ],
)
def test_an_invalid_response_is_an_error_of_the_application(app, error):
    with pytest.raises((ValueError, RuntimeError, TypeError), match=error):
        begin(app)


def test_a_body_ends_at_its_content_length():
    assert begin(wsgi_of([("Content-Length", "2")], iter([b"abc", b"d"])))[2] == b"ab"
    assert begin(wsgi_of([("Content-Length", "2")], [b"ab"], "304 Not Modified"))[2] == b""


def test_a_file_is_read_in_large_blocks_and_closed():
    file = io.BytesIO(bytes(2 * CHUNK_BYTES_MAX))

    def app(environ, start_response):
        start_response("200 OK", [])
        return environ["wsgi.file_wrapper"](file, 8192)

    first, *rest = begin(app)
    assert [len(one) for one in (first[2], *rest) if one] == [CHUNK_BYTES_MAX] * 2
    assert file.closed


def test_a_large_body_goes_in_chunks_that_a_slow_client_can_read():
    first, *rest = begin(wsgi_of([], [bytes(5 * CHUNK_BYTES_MAX)]))
    assert [*map(len, (first[2], *rest))] == [CHUNK_BYTES_MAX] * 5


class FailsToClose(tuple):
    def close(self):
        raise KeyError("in close")


def test_a_result_is_closed_and_an_exception_there_changes_no_response(capsys):
    assert begin(wsgi_of([("Content-Length", "2")], FailsToClose([b"ok"])))[2] == b"ok"
    with pytest.raises(TypeError):
        begin(wsgi_of([], FailsToClose(["text"])))
    assert capsys.readouterr().err.count("KeyError: 'in close'") == 2


@pytest.mark.parametrize(("path", "rest"), [(b"/shop/a", "/a"), (b"/shopping", "/shopping")])
def test_the_script_name_is_no_part_of_the_path(monkeypatch, path, rest):
    monkeypatch.setattr(wsgi, "_SCRIPT_NAME", "/shop")
    assert wsgi.environ_of(request(raw_path=path))["PATH_INFO"] == rest


# --- ASGI -----------------------------------------------------------------------------------------


def test_a_quiet_response_gets_empty_chunks_and_then_learns_of_the_disconnect(monkeypatch):
    monkeypatch.setattr(asgi, "SILENCE_MAX_S", 0.001)
    received = []

    async def app(scope, receive, send):
        assert scope["type"] == "http"
        await send(START | {"headers": [(b"content-type", b"text/event-stream")]})
        received.extend([(await receive())["type"] for _ in range(2)])

    handler = handler_of(app)
    chunks = handler.begin_stream(request())
    assert [next(chunks)[2], next(chunks), received] == [b"", b"", []]
    chunks.close()
    handler.close()
    assert received == ["http.request", "http.disconnect"]


def test_an_exception_after_the_response_is_logged(capsys):
    async def app(scope, receive, send):
        await asgi_of(START, body_message(b"ok"))(scope, receive, send)
        raise KeyError("late")

    handler = handler_of(app)
    assert handler.begin_stream(request()) == [200, [], b"ok"]
    handler.close()
    assert "KeyError: 'late'" in capsys.readouterr().err


def test_the_head_of_another_response_waits_for_the_body(monkeypatch):
    monkeypatch.setattr(asgi, "SILENCE_MAX_S", 0.001)

    async def app(scope, receive, send):
        await asgi_of(START)(scope, receive, send)
        await asyncio.sleep(0.02)
        await send(body_message(b"late"))

    assert begin(app) == [200, [], b"late"]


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

    handler = handler_of(app, stop_grace_s)
    for name in "ab":
        monkeypatch.setattr(current_request, "make_current", partial(Current, name, 1, 0.0))
        handler.begin_stream(request())
    handler.close()
    assert steps[0::3] == ["lifespan.startup", "lifespan.shutdown"]
    assert sorted(steps[1:3]) == [("a", "a"), ("b", "b")]
    assert ("raise --stop-grace" in capsys.readouterr().err) == (task_s == NEVER_S)
    assert not handler.begin_stream.args[0].__self__._calls


@pytest.mark.parametrize("has_lifespan", [False, True])
def test_an_exception_in_a_lifespan_is_logged_if_the_application_has_one(has_lifespan, capsys):
    async def app(scope, receive, send):
        if has_lifespan:
            await receive()
        raise KeyError("no model")

    handler_of(app).close()
    assert ("KeyError: 'no model'" in capsys.readouterr().err) == has_lifespan


def test_a_failed_startup_is_raised():
    async def app(scope, receive, send):
        await receive()
        await send({"type": "lifespan.startup.failed", "message": "Traceback\nno database"})

    with pytest.raises(RuntimeError, match="startup failed: no database"):
        handler_of(app)
    process_loop().run(asyncio.sleep(0))


# --- loading --------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("app", "is_asgi"),
    [
        (wsgi_of([], []), False),
        (lambda *arguments: [], False),
        (asgi_of(), True),
        (lambda scope, receive, send: asyncio.sleep(0), True),
    ],
)
def test_the_kind_of_an_application_follows_from_its_signature(app, is_asgi, monkeypatch):
    monkeypatch.setattr(loading, "found", app, raising=False)
    assert import_app(f"{loading.__name__}:found") is app
    assert handler_of(app).uses_event_loop == is_asgi


@pytest.mark.parametrize("spec", ["workers.demo:echo", "os:sep", "os:getpid"])
def test_what_is_no_application_is_refused(spec):
    with pytest.raises(UnknownHandler, match="neither an ASGI nor a WSGI application"):
        import_app(spec)


def test_a_module_without_the_usual_name_is_told_to_give_one():
    with pytest.raises(UnknownHandler, match="write its name, like os:app"):
        import_app("os:application")


@pytest.mark.parametrize("spec", ["wsgiref.simple_server:demo_app", "tests.web_apps.bare:asgi"])
def test_an_application_is_not_taken_for_a_function_with_several_parameters(spec):
    with pytest.raises(UnknownHandler, match=f"write --app {spec}"):
        import_handler(spec)
