"""Failover, streams and limits of a web application, for WSGI and ASGI alike."""

import http.client
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest

from balancer.launcher.services.gateway_processes import HTTP_STOP_GRACE_S
from balancer.launcher.shutdown import COPY_WITHIN_S
from tests.support.cluster import LONG_TIMEOUTS, command_here
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.servers import cluster

MAX_BODY = 1 << 20


@pytest.fixture(scope="module", params=["wsgi", "asgi"])
def app(request):
    return f"tests.support.handlers.bare_apps:{request.param}"


@pytest.fixture(scope="module")
def running(app):
    options = "--max-body", str(MAX_BODY), "--access-log", "--strikes", "2"
    with cluster(app, *LONG_TIMEOUTS, *options) as running:
        yield running
    log = running.cluster.log()
    assert "AssertionError" not in log  # the complaints of wsgiref.validate
    # The standard library's validator is older than the method QUERY.
    assert "WSGIWarning" not in log.replace("WSGIWarning: Unknown REQUEST_METHOD: 'QUERY'", "")


@pytest.fixture
def server(running):
    running.cluster.wait_for_workers(2)
    return running


@pytest.fixture
def file(tmp_path):
    return tmp_path / "file"


def lines(file):
    return file.read_text().split() if file.exists() else []


@contextmanager
def opened(server, path):
    with closing(http.client.HTTPConnection("127.0.0.1", server.port, PATIENCE_S)) as connection:
        connection.connect()
        # Linux would let the buffer grow to tens of megabytes, which the application then fills.
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 256 * 1024)
        connection.request("GET", path)
        with connection.getresponse() as response:
            yield response


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE", "QUERY"])
def test_an_idempotent_request_goes_to_the_next_worker_after_a_death(server, file, method):
    assert server.request(method, f"/dies-once?{file}").status == 200
    assert lines(file) == ["run", "run"]


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("method", ["POST", "PATCH"])
def test_any_other_request_runs_at_most_once(server, file, method):
    answer = server.request(method, f"/dies-once?{file}")
    assert (answer.status, answer.json["may_have_run"]) == (503, True)
    assert f"a {method} runs at most once" in answer.json["error"]
    assert "died while it had the request (" in answer.json["error"]
    assert lines(file) == ["run"]


@pytest.mark.gate_takes_every(2)
def test_an_option_lets_a_post_run_again(app, file):
    with cluster(app, "--retry-post") as server:
        assert server.post(f"/dies-once?{file}", 1).status == 200
    assert lines(file) == ["run", "run"]


@pytest.mark.gate_takes_every(2, first=1)
@pytest.mark.short_limit
def test_after_a_timeout_a_get_runs_again_and_a_post_does_not(app, tmp_path):
    get, post = tmp_path / "get", tmp_path / "post"
    with cluster(app, *LONG_TIMEOUTS, "--try-timeout", "2s", "--drain-timeout", "0s") as server:
        assert server.get(f"/hangs-once?{get}").status == 200
        assert server.post(f"/hangs-once?{post}", 1).status == 503
    assert (lines(get), lines(post)) == (["run", "run"], ["run"])


@pytest.mark.gate_takes_every(2)
def test_a_request_that_kills_every_worker_is_stopped(server, file):
    answer = server.get(f"/dies?{file}")
    assert (answer.status, answer.json["reason"], len(lines(file))) == (500, "poisoned", 2)


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("status", [200, 204, 304, 404, 500, 503])
def test_every_status_with_an_empty_body_is_an_answer(server, file, status):
    before = server.totals()["by_status"].get(str(status), 0)
    answer = server.get(f"/status/{status}?{file}", X_Request_Id=f"order-{status}")
    assert (answer.status, answer.body, lines(file)) == (status, b"", ["run"])
    line = server.cluster.wait_for_log(f"@order-{status} answered {status} ")
    assert line.endswith(f"(GET /status/{status})")
    assert server.totals()["by_status"][str(status)] == before + 1
    trace = command_here("trace", f"order-{status}", "--name", server.cluster.name)
    assert f"answered {status} " in trace.stdout
    assert f"(GET /status/{status})" in trace.stdout


@pytest.mark.gate_takes_every(2, first=1)
def test_an_exception_is_in_the_log_and_not_in_the_response(server):
    answer = server.get("/raises")
    assert (answer.status, answer.text) == (500, "Internal Server Error")
    server.cluster.wait_for_log("KeyError: 'a secret'")
    server.cluster.wait_for_log(f"request {answer.headers['x-request-id']!r} failed")


@pytest.mark.gate_takes_every(2)
def test_a_request_whose_client_has_left_does_not_run_and_kills_no_worker(server, file):
    pids = {worker["pid"] for worker in server.cluster.look()["workers"]}
    log, gone = file.with_suffix(".log"), server.totals()["clients_gone"]
    with server.connect() as first, server.connect() as second, server.connect() as queued:
        for connection in (first, second, queued):
            connection.sendall(f"POST /waits?{file} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
        wait_until(lambda: server.cluster.look()["queue"]["length"] == 1 and len(lines(log)) == 2)
    wait_until(lambda: server.totals()["clients_gone"] == gone + 3)
    file.touch()
    assert server.get("/").json["pid"] in pids
    assert len(lines(log)) == 2


# --- bodies ---------------------------------------------------------------------------------------


@pytest.mark.gate_takes_every(2, first=1)
def test_a_response_may_be_above_max_body_and_a_request_may_not(server):
    for size in (MAX_BODY - 200, MAX_BODY - 50, MAX_BODY, 5 * MAX_BODY + 1):
        assert server.get(f"/large/{size}").body == b"x" * size
    assert server.post("/", bytes(MAX_BODY - 1000)).json["size"] == MAX_BODY - 1000
    for size in (MAX_BODY + 1, 8 * MAX_BODY):
        answer = server.post("/", bytes(size))
        assert answer.status == 413
        assert "max" in answer.json["error"]


@pytest.mark.gate_takes_every(2)
def test_a_body_in_chunks_arrives_whole(server):
    assert server.request("POST", "/", body=iter([b"ab", b"cde"])).json["size"] == 5


@pytest.mark.gate_takes_every(2, first=1)
def test_a_stream_goes_at_its_clients_pace_and_ends_when_that_leaves(server, file):
    with opened(server, f"/endless?{file}") as response:
        assert len(response.read(1_000_000)) == 1_000_000
        for _ in range(300):  # each takes longer than a block would
            assert server.get("/").status == 200
        assert len(lines(file)) < 150
    wait_until(lambda: lines(file)[-1] == "closed")


@pytest.mark.gate_takes_every(2)
@pytest.mark.short_limit
def test_a_request_behind_open_streams_is_told_why_it_timed_out(app, file):
    with cluster(app, "--deadline", "3s", "--try-timeout", "2.9s", workers=1) as server:
        with opened(server, f"/endless?{file}"):
            assert "if open streams occupy the workers" in server.get("/").json["error"]
        server.cluster.wait_for_log("if open streams occupy the workers")


@pytest.mark.gate_takes_every(2, first=1)
@pytest.mark.short_limit
def test_a_steady_reader_may_take_longer_for_a_chunk_than_stream_idle(app):
    size = 2 * MAX_BODY
    options = "--stream-idle", "3s", "--max-body", str(MAX_BODY)
    with cluster(app, *options, workers=1) as server, socket.socket() as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
        connection.settimeout(PATIENCE_S)
        connection.connect(("127.0.0.1", server.port))
        connection.sendall(f"GET /large/{size} HTTP/1.0\r\n\r\n".encode())
        with http.client.HTTPResponse(connection) as response:
            response.begin()
            for _ in range(60):
                size -= len(response.read(4000))
                time.sleep(0.1)
            assert len(response.read()) == size


@pytest.mark.gate_takes_every(2)
def test_a_head_request_ends_an_endless_stream(server, file):
    assert server.request("HEAD", f"/endless?{file}").status == 200
    wait_until(lambda: lines(file)[-1] == "closed")


@pytest.mark.gate_takes_every(2, first=1)
def test_the_client_sees_that_a_stream_broke(server, file):
    with opened(server, f"/breaks?{file}") as response:
        assert response.read(5) == b"begun"
        file.touch()
        with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
            response.read()


# --- the life of the cluster ----------------------------------------------------------------------


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("options", [(), ("--preload",)])
def test_recycling_and_rolling_restarts_lose_no_post(app, options):
    with cluster(app, "--max-requests", "20", *LONG_TIMEOUTS, *options) as server:
        pids, restarted = set(), False
        with ThreadPoolExecutor(4) as threads:
            while len(pids) < 8:
                pids |= {*threads.map(lambda _: server.post("/", 1).json["pid"], range(20))}
                if len(pids) > 2 and not restarted:
                    restarted = True
                    server.cluster.launcher.send_signal(signal.SIGHUP)
    assert ("template has loaded" in server.cluster.log()) == bool(options)
    assert "refused" not in server.cluster.log()


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("is_hurried", [False, True])
@pytest.mark.real_limits
def test_a_stop_waits_for_a_download_unless_it_is_hurried(app, is_hurried):
    with (
        cluster(app, *LONG_TIMEOUTS, workers=1) as server,
        opened(server, "/large/15000000") as got,
    ):
        worker = server.cluster.look()["workers"][0]["pid"]
        server.cluster.launcher.terminate()
        wait_until(lambda: not is_alive(worker))
        if is_hurried:
            time.sleep(COPY_WITHIN_S)  # the launcher ignores an earlier SIGTERM as a copy
            server.cluster.launcher.terminate()
        else:
            time.sleep(HTTP_STOP_GRACE_S + 0.5)
            assert len(got.read()) == 15_000_000
        assert server.cluster.launcher.wait(PATIENCE_S / 2) == 0
    assert server.cluster.log().count("cut off the open downloads") == is_hurried


@pytest.mark.gate_takes_every(2)
def test_a_request_that_a_stop_refuses_does_not_end_a_stream(app, file):
    with (
        cluster(app, *LONG_TIMEOUTS) as server,
        opened(server, f"/endless?{file}") as stream,
        server.connect() as upload,
        http.client.HTTPResponse(upload) as refusal,
    ):
        upload.sendall(
            b"POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n"
        )
        assert upload.recv(100).startswith(b"HTTP/1.1 100 ")
        server.cluster.launcher.terminate()
        wait_until(lambda: server.get("/").status == 503)
        server.cluster.look()  # the balancer answers this after it has begun to drain
        upload.sendall(b"1")
        assert len(stream.read(20_000_000)) == 20_000_000
        refusal.begin()
        assert (refusal.status, refusal.headers["Retry-After"]) == (503, "1")
        assert len(stream.read(20_000_000)) == 20_000_000


@pytest.mark.gate_takes_every(2, first=1)
def test_more_requests_may_be_open_than_one_client_may_have(app, file):
    with (
        cluster(app, "--client-limit", "2", *LONG_TIMEOUTS) as server,
        ThreadPoolExecutor(7) as pool,
    ):
        statuses = pool.map(lambda _: server.get(f"/waits?{file}").status, range(7))
        try:
            wait_until(lambda: server.cluster.look()["queue"]["length"] == 5)
        finally:
            file.touch()
        assert [*statuses] == [200] * 7


# --- where gunicorn stands ------------------------------------------------------------------------

FORWARDED = {"X_Forwarded_For": "198.51.100.7, 203.0.113.9", "X_Forwarded_Proto": "https"}


@pytest.mark.gate_takes_every(2)
def test_the_application_decides_about_host_names_and_origins(server):
    answer = server.get("/", Host="shop.example", Origin="https://other.example", **FORWARDED)
    assert (answer.json["client"], answer.json["scheme"]) == ("127.0.0.1", "http")
    assert answer.headers.keys() == {"content-type", "date", "transfer-encoding"}


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize(
    ("proxies", "expected"),
    [("127.0.0.0/8", ("203.0.113.9", "https")), ("10.0.0.1", ("127.0.0.1", "http"))],
)
def test_forwarded_headers_count_only_from_a_trusted_proxy(app, proxies, expected):
    with cluster(app, "--trusted-proxies", proxies, workers=1) as server:
        answer = server.get("/", **FORWARDED).json
    assert (answer["client"], answer["scheme"]) == expected


@pytest.mark.gate_takes_every(2, first=1)
def test_a_token_and_host_names_are_checked_if_they_are_given(app, tmp_path):
    token = tmp_path / "token"
    token.write_text("t" * 32)
    token.chmod(0o600)
    options = "--token", str(token), "--allowed-hosts", "shop.example"
    with cluster(app, *options, workers=1) as server:
        bearer = {"Authorization": f"Bearer {'t' * 32}"}
        assert server.get("/", Host="shop.example", **bearer).status == 200
        assert server.get("/", Host="other.example", **bearer).status == 421
        assert [server.get(path).status for path in ("/", "/healthz")] == [401, 401]
        assert server.get("/.well-known/failover-cluster/readyz", Host="10.0.0.1").status == 200


@pytest.mark.gate_takes_every(2)
def test_health_paths_hide_none_of_the_applications(server):
    assert server.get("/healthz").text == "its own"
    assert server.get("/readyz").text == "ok\n"
    assert server.post("/readyz", 1).status == 404


@pytest.mark.gate_takes_every(2, first=1)
def test_probes_need_no_worker(app):
    with cluster(app, workers=1) as server:
        command_here("drain", f"{app.rpartition(':')[2]}-1", "--name", server.cluster.name)
        wait_until(lambda: server.get("/.well-known/failover-cluster/readyz").status == 503)
        assert server.get("/.well-known/failover-cluster/healthz").status == 200


@pytest.mark.gate_takes_every(2)
def test_a_websocket_is_refused_in_one_line(server):
    headers = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Key": "a" * 24}
    answer = server.request("GET", "/", headers)
    assert (answer.status, answer.text.count("\n")) == (501, 1)
    assert "WebSockets are not supported" in answer.text
    server.cluster.wait_for_log("WebSockets are not supported")
