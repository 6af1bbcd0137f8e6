"""The rules of PEP 3333 and ASGI that frameworks rarely show, without a cluster."""

import asyncio
import io
import sys
from wsgiref.validate import validator

import pytest

from balancer.wire.encoding import unpack
from balancer.wire.http_messages import status_of
from balancer.wire.worker_messages import encode_value
from balancer.worker.app import asgi, loading
from balancer.worker.app.exchange import CHUNK_BYTES_MAX
from balancer.worker.app.loading import import_app, load_app
from balancer.worker.async_handlers import process_loop
from balancer.worker.loading.handler_import import UnknownHandler, import_handler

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


def begin(app, **fields):
    return load_app(app, 1 << 20).begin_stream(request(**fields))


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


# --- ASGI -----------------------------------------------------------------------------------------


def test_a_quiet_response_gets_empty_chunks_and_then_learns_of_the_disconnect(monkeypatch):
    monkeypatch.setattr(asgi, "SILENCE_MAX_S", 0.001)
    received = []

    async def app(scope, receive, send):
        assert scope["type"] == "http"
        await send(START)
        received.extend([(await receive())["type"] for _ in range(2)])

    handler = load_app(app, 1 << 20)
    chunks = handler.begin_stream(request())
    assert [next(chunks), next(chunks), received] == [[200, [], b""], b"", []]
    chunks.close()
    handler.close()
    assert received == ["http.request", "http.disconnect"]


def test_an_exception_after_the_response_is_logged(capsys):
    async def app(scope, receive, send):
        await asgi_of(START, body_message(b"ok"))(scope, receive, send)
        raise KeyError("late")

    handler = load_app(app, 1 << 20)
    assert handler.begin_stream(request()) == [200, [], b"ok"]
    handler.close()
    assert "KeyError: 'late'" in capsys.readouterr().err


def test_a_failed_startup_is_raised():
    async def app(scope, receive, send):
        await receive()
        await send({"type": "lifespan.startup.failed", "message": "Traceback\nno database"})

    with pytest.raises(RuntimeError, match="startup failed: no database"):
        load_app(app, 1 << 20)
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
    assert load_app(app, 1000).uses_event_loop == is_asgi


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
