"""The rules of PEP 3333 and ASGI that frameworks rarely show, without a cluster."""

import asyncio
import io
import sys
import threading
from contextlib import suppress
from itertools import count
from wsgiref.validate import validator

import pytest

from balancer import current
from balancer.wire.encoding import unpack
from balancer.wire.http_messages import VERSION, status_of
from balancer.wire.worker_messages import encode_value
from balancer.worker.app import asgi, exchange, loading, wsgi
from balancer.worker.app.asgi_call import scope_of
from balancer.worker.app.exchange import CHUNK_BYTES_MAX
from balancer.worker.app.loading import import_app
from balancer.worker.loading.handler_import import UnknownHandler, import_handler
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.unit.worker.app.in_process import END, QUESTION, Failed, request, serving

TEXT = [("Content-Type", "text/plain")]
START = {"type": "http.response.start", "status": 200}


@pytest.fixture
def no_hurry(monkeypatch):
    """A complete body waits for the end of its application, however slow the machine is."""
    monkeypatch.setattr(exchange, "HOLD_S", NEVER_S)


@pytest.fixture
def short_silence(monkeypatch):
    for module in (exchange, asgi):
        monkeypatch.setattr(module, "SILENCE_S", 0.001)


def response_of(app, **fields):
    """Return the status, the headers and the body, from one reply or from a stream."""
    with serving(app) as balancer:
        status, headers, body, *text = balancer.begin(**fields)
        return [status, headers, b"".join([body, *filter(None, balancer.rest())]), *text]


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
    assert response_of(app, headers=[one.split(b": ") for one in headers], **fields)[2] == b"ok"
    expected = {"PATH_INFO": "/Ã¼/", "QUERY_STRING": "a=%20", "CONTENT_LENGTH": "2", "body": b"hi"}
    expected |= {"HTTP_COOKIE": "a=1; b=2", "HTTP_X_A": "1,é", "CONTENT_TYPE": "a/b"}
    assert {name: seen[name] for name in expected} == expected


def test_the_status_text_goes_only_to_a_gateway_that_knows_it():
    app = wsgi_of([], [], "400 No such version")
    assert response_of(app, version=VERSION) == [400, [], b"", b"No such version"]
    assert response_of(app) == [400, [], b""]


def test_a_generator_is_closed_when_its_client_has_left():
    steps = []

    def app(environ, start_response):
        try:
            yield b""
            start_response("200 OK", [("Connection", "keep-alive")])(b"written")
            while True:
                yield b"more"
        finally:
            steps.append("closed")

    with serving(app) as balancer:
        assert balancer.begin() == [200, [], b"written"]
        assert (balancer.close(), steps) == (END, ["closed"])


@pytest.mark.parametrize("method", ["GET", "HEAD"])
def test_a_generator_runs_to_its_end_before_a_whole_response(method, no_hurry):
    steps = []

    def app(environ, start_response):
        start_response("200 OK", [("Content-Length", "2")])
        yield from (b"ok", b"too much")
        steps.append("committed")

    with serving(app) as balancer:
        assert balancer.begin(method=method)[2] == (b"ok" if method == "GET" else b"")
        assert (balancer.is_stream, steps) == (False, ["committed"])


def test_a_complete_body_is_sent_at_once_and_its_generator_still_runs_to_its_end():
    may_end, steps = threading.Event(), []

    def app(environ, start_response):
        start_response("200 OK", [("Content-Length", "2")])
        yield b"ok"
        may_end.wait(PATIENCE_S)
        yield b"too much"
        steps.append("committed")

    with serving(app) as balancer:
        assert (balancer.begin()[2], balancer.next(), steps) == (b"ok", None, [])
        may_end.set()
        assert (balancer.close(), steps) == (END, ["committed"])


def test_a_first_chunk_says_that_it_ends_the_body():
    may_end = threading.Event()

    def app(environ, start_response):
        start_response("200 OK", [("Content-Length", "2")])
        yield b"ok"
        may_end.wait(PATIENCE_S)

    with serving(app) as balancer:
        assert balancer.begin(version=VERSION)[2:] == [b"ok", b"", True]
        may_end.set()
        assert balancer.next() == END


def test_an_exception_in_the_cleanup_is_logged_after_the_client_has_left(capsys):
    def parts():
        try:
            while True:
                yield b"more"
        finally:
            raise KeyError("no commit")

    with serving(wsgi_of([], parts())) as balancer:
        balancer.begin()
        assert balancer.close() == END
    assert "KeyError: 'no commit'" in capsys.readouterr().err


def test_an_endless_body_that_nobody_reads_is_stopped_after_the_time_of_its_request(capsys):
    with serving(wsgi_of([], (b"x" for _ in count()))) as balancer:
        balancer.begin(method="HEAD", remaining_s=0.01)
        assert not balancer.is_stream or balancer.close() == END
    assert "to a client that reads no more" in capsys.readouterr().err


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

    if has_begun:
        with pytest.raises(Failed, match="KeyError"):
            response_of(app)
    else:
        assert response_of(app) == [500, [], b"sorry"]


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
    with pytest.raises(Failed, match=error):
        response_of(app)


def test_a_body_ends_at_its_content_length():
    assert response_of(wsgi_of([("Content-Length", "2")], iter([b"abc", b"d"])))[2] == b"ab"
    assert response_of(wsgi_of([("Content-Length", "2")], [b"ab"], "304 Not Modified"))[2] == b""


class Source:
    """A file with nothing but ``read``."""

    def __init__(self, content):
        self.read = io.BytesIO(content).read


@pytest.mark.parametrize(("kind", "block_bytes"), [(io.BytesIO, CHUNK_BYTES_MAX), (Source, 8192)])
def test_only_a_stored_file_is_read_in_large_blocks(kind, block_bytes):
    def app(environ, start_response):
        start_response("200 OK", [])
        return environ["wsgi.file_wrapper"](kind(bytes(2 * CHUNK_BYTES_MAX)), 8192)

    with serving(app) as balancer:
        assert len(balancer.begin()[2]) == block_bytes


def test_a_body_above_max_body_goes_in_chunks():
    with serving(wsgi_of([], [bytes(5 * CHUNK_BYTES_MAX)])) as balancer:
        chunks = [balancer.begin()[2], *balancer.rest()]
    assert [*map(len, chunks)] == [CHUNK_BYTES_MAX] * 5


def test_a_request_without_a_stream_gets_the_whole_response():
    with serving(wsgi_of([], iter([b"a", b"b"]))) as balancer:
        assert balancer.ask({}, request()) == [200, [], b"ab"]
        with pytest.raises(Failed, match="send an HTTP request"):
            balancer.ask({}, "hello")


class FailsToClose(tuple):
    def close(self):
        raise KeyError("in close")


def test_a_result_is_closed_and_an_exception_there_changes_no_response(capsys):
    assert response_of(wsgi_of([("Content-Length", "2")], FailsToClose([b"ok"])))[2] == b"ok"
    with pytest.raises(Failed, match="TypeError"):
        response_of(wsgi_of([], FailsToClose(["text"])))
    assert capsys.readouterr().err.count("KeyError: 'in close'") == 2


@pytest.mark.parametrize(("path", "rest"), [(b"/shop/a", "/a"), (b"/shopping", "/shopping")])
def test_the_script_name_is_no_part_of_the_path(monkeypatch, path, rest):
    monkeypatch.setattr(wsgi, "_SCRIPT_NAME", "/shop")
    assert wsgi.environ_of(request(raw_path=path), io.BytesIO())["PATH_INFO"] == rest


@pytest.mark.parametrize("path", [b"/shop/a", b"/a"])
def test_the_prefix_of_a_proxy_is_the_script_name_and_the_root_path(path):
    sent = request(raw_path=path, root_path="/shop/")
    environ, scope = wsgi.environ_of(sent, io.BytesIO()), scope_of(sent, {})
    assert (environ["SCRIPT_NAME"], environ["PATH_INFO"]) == ("/shop", "/a")
    assert (scope["root_path"], scope["path"], scope["raw_path"]) == (
        "/shop",
        "/shop/a",
        b"/shop/a",
    )


# --- both kinds -----------------------------------------------------------------------------------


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


@pytest.mark.parametrize("kind", ["wsgi", "asgi"])
def test_the_ping_of_a_new_balancer_ends_a_stream(kind):
    with serving(of_kind(kind, (bytes(1 << 16) for _ in count()))) as balancer:
        balancer.begin()
        assert balancer.ask({"op": "ping"}) == {}


# --- ASGI -----------------------------------------------------------------------------------------


def test_a_quiet_response_gets_empty_chunks_and_then_learns_of_the_disconnect(short_silence):
    received = []

    async def app(scope, receive, send):
        assert scope["type"] == "http"
        await send(START | {"headers": [(b"content-type", b"text/event-stream")]})
        received.extend([(await receive())["type"] for _ in range(2)])

    with serving(app) as balancer:
        assert [balancer.begin()[2], balancer.next(), received] == [b"", b"", []]
        assert balancer.close() == END
    assert received == ["http.request", "http.disconnect"]


async def waits_for_disconnect(scope, receive, send):
    assert scope["type"] == "http"
    await receive()
    with suppress(TimeoutError):
        await asyncio.wait_for(receive(), float(scope["query_string"]))
    await asgi_of(START, body_message(b"ok"))(scope, receive, send)


def test_a_worker_asks_whether_its_client_waits_while_the_application_listens(short_silence):
    with serving(waits_for_disconnect) as balancer:
        assert balancer.begin(version=VERSION, query_string=b"%d" % NEVER_S) == QUESTION
        assert balancer.ask({"stream": QUESTION}) == QUESTION
        assert balancer.close() == END


def test_an_older_balancer_is_not_asked(short_silence):
    assert response_of(waits_for_disconnect, query_string=b"0.05") == [200, [], b"ok"]


def test_an_application_that_does_not_listen_may_finish_after_its_client_has_left(
    capsys, monkeypatch
):
    monkeypatch.setattr(exchange, "DROPPED_BYTES_MAX", 10)
    has_left, steps = threading.Event(), []

    async def app(scope, receive, send):
        await asgi_of(START, body_message(b"a", more_body=True))(scope, receive, send)
        await asyncio.to_thread(has_left.wait, PATIENCE_S)
        await send(body_message(b"b", more_body=True))
        steps.append("sent")
        with pytest.raises(OSError, match="reads no more"):
            await send(body_message(bytes(10), more_body=True))
        steps.append("stopped")

    with serving(app) as balancer:
        balancer.begin()
        assert balancer.close() == END
        has_left.set()
    assert steps == ["sent", "stopped"]
    assert "is stopped" in capsys.readouterr().err


def test_an_exception_after_the_response_is_logged(capsys):
    async def app(scope, receive, send):
        await asgi_of(START, body_message(b"ok"))(scope, receive, send)
        raise KeyError("late")

    assert response_of(app) == [200, [], b"ok"]
    assert "KeyError: 'late'" in capsys.readouterr().err


def test_the_head_of_another_response_waits_for_the_body(short_silence):
    async def app(scope, receive, send):
        await asgi_of(START)(scope, receive, send)
        await asyncio.sleep(0.02)
        await send(body_message(b"late"))

    with serving(app) as balancer:
        assert (balancer.begin(), balancer.is_stream) == ([200, [], b"late"], False)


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
    assert loading._is_asgi(app) == is_asgi


@pytest.mark.parametrize("spec", ["workers.demo:echo", "os:sep", "os:getpid"])
def test_an_object_that_is_neither_asgi_nor_wsgi_is_refused(spec):
    with pytest.raises(UnknownHandler, match="neither an ASGI nor a WSGI application"):
        import_app(spec)


def test_a_module_without_the_usual_name_is_told_to_give_one():
    with pytest.raises(UnknownHandler, match="write its name, like os:app"):
        import_app("os:application")


@pytest.mark.parametrize(
    "spec", ["wsgiref.simple_server:demo_app", "tests.support.handlers.bare_apps:asgi"]
)
def test_an_application_is_not_taken_for_a_function_with_several_parameters(spec):
    with pytest.raises(UnknownHandler, match=f"write --app {spec}"):
        import_handler(spec)
