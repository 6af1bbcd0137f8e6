"""A real worker process answers one request after another, whatever its handler does."""

import pytest
import zmq

from balancer.protocol.wire import worker_messages
from tests.support.processes import is_alive
from tests.support.worker_process import (
    ask,
    link,
    receive,
    send,
    serving,
    wait_for_log,
    wait_until_asleep,
)


@pytest.mark.slow
def test_what_arrives_during_a_request_is_handled_next() -> None:
    """Its news may be swallowed by the sending of the reply: the worker must look once more."""
    with (
        serving("tests.support.handlers.worker_jobs:hold_then_1_mb") as (worker, req),
        link(req.getsockopt_string(zmq.LAST_ENDPOINT)) as second,
    ):
        worker.release()
        assert ask(second, "x").status == 200
        for count in range(2, 8, 2):
            send(req, "x")
            wait_for_log(worker, "began\n" * count)
            send(second, "x")
            wait_until_asleep(worker.process.pid)  # the request arrives meanwhile
            worker.release()
            worker.release()
            assert receive(req).status == 200
            assert receive(second).status == 200


@pytest.mark.slow
def test_exit_calls_in_a_handler_give_errors_and_the_worker_serves_on() -> None:
    with serving("tests.support.handlers.worker_jobs:end") as (worker, req):
        for request, answer in {
            "sys.exit()": "SystemExit: sys.exit() was called without a status",
            "sys.exit(0)": "SystemExit: 0",
            "sys.exit('full')": "SystemExit: full",
            "quit()": "SystemExit: sys.exit() was called without a status",
            "argparse": "SystemExit: 2",
            "KeyboardInterrupt": "KeyboardInterrupt",
            "GeneratorExit": "GeneratorExit",
            "CancelledError": "CancelledError",
            "AwkwardExit": "AwkwardExit: (the exception has no readable message)",
        }.items():
            reply = ask(req, request)
            assert (reply.status, reply.error) == (500, answer)
            reply = ask(req, f"packed {request}")
            trouble = f"the result cannot be packed as msgpack: {answer}"
            assert (reply.status, reply.error) == (500, trouble)
        assert is_alive(worker.process.pid)
        log = worker.log()
        assert log.count("Traceback (most recent call last):") == 18
        assert "parse_args" in log
        assert not any(
            f"{name}.py" in log for name in ("responses", "request_loop", "worker_messages")
        )


@pytest.mark.slow
def test_a_worker_reports_max_requests_once_and_serves_on() -> None:
    with serving("workers.demo:echo", "--max-requests", "3") as (worker, req):
        req.send_multipart(worker_messages.PING)
        assert req.recv_multipart()[-1], "a ping is no request"
        assert [ask(req, "x").status for _ in range(5)] == [200] * 5
        assert worker.event() == {"event": "worn", "why": "served 3 requests"}
        worker.process.terminate()
        assert worker.exit_code() == 0
        assert worker.event() == {"event": "closed"}
        assert worker.launcher.recv(100) == b""
