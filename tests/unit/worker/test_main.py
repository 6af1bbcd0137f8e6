"""How a worker process comes and goes."""

import signal
from pathlib import Path

import msgpack
import pytest
import zmq

from balancer.launcher.workers.arguments_and_environment import STOP_SIGNAL
from balancer.wire import encoding, worker_messages
from tests.support.processes import is_alive
from tests.support.worker_process import (
    ask,
    link,
    receive,
    send,
    serving,
    started,
    wait_for_log,
    wait_until_asleep,
    wait_until_spinning,
)


def test_after_sigterm_the_request_is_finished_and_nothing_more_is_handled() -> None:
    with serving("tests.support.handlers.worker_jobs:hold_then_1_mb") as (worker, req):
        send(req, "x")
        wait_for_log(worker, "began")
        worker.process.terminate()
        with link(req.getsockopt_string(zmq.LAST_ENDPOINT)) as second:
            send(second, "x")
            worker.release()
            assert len(receive(req).value) == 1_000_005
            assert worker.exit_code() == 0
            assert not second.poll(0)
            assert worker.log().count("began") == 1


# --- with a launcher that has named its own signal for a stop -------------------------------------

NAMED = ("--stop-signal", str(int(STOP_SIGNAL)))


def test_a_worker_that_gets_sigterm_while_it_starts_still_serves() -> None:
    with started("tests.support.handlers.worker_jobs:SlowStart", *NAMED) as worker:
        wait_for_log(worker, "began")
        worker.process.terminate()
        worker.release()
        with link(worker.event()["endpoint"]) as req:
            assert ask(req, "x").value == msgpack.packb("x")


def test_on_sigterm_a_worker_asks_for_its_replacement_and_serves_on() -> None:
    worn = {"event": "worn", "why": "it got SIGTERM", "signal": "SIGTERM"}
    with serving("tests.support.handlers.worker_jobs:hold_then_1_mb", *NAMED) as (worker, req):
        worker.process.terminate()
        assert worker.event() == worn
        send(req, "x")
        wait_for_log(worker, "began")
        worker.process.terminate()
        assert worker.event() == worn
        worker.release()
        assert receive(req).status == 200
        worker.release()
        assert ask(req, "x").status == 200


@pytest.mark.parametrize("is_busy", [False, True])
def test_the_stop_signal_ends_a_worker_after_its_reply(is_busy: bool) -> None:
    with serving("tests.support.handlers.worker_jobs:hold_then_1_mb", *NAMED) as (worker, req):
        if is_busy:
            send(req, "x")
            wait_for_log(worker, "began")
        worker.process.send_signal(STOP_SIGNAL)
        if is_busy:
            worker.release()
            assert len(receive(req).value) == 1_000_005
        assert worker.exit_code() == 0


@pytest.mark.parametrize("handler", ["ForksInSetup", "ExecutesInSetup"])
def test_a_process_started_in_setup_is_ended_by_sigterm(handler: str) -> None:
    with serving(f"tests.support.handlers.worker_jobs:{handler}", *NAMED) as (worker, req):
        assert encoding.decode_payload(ask(req, "x").value) == -signal.SIGTERM
        assert is_alive(worker.process.pid)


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


def test_loaded_objects_are_frozen_and_old_and_new_garbage_is_collected() -> None:
    with serving("tests.support.handlers.worker_jobs:Garbage") as (_, req):
        is_frozen, has_old, has_new = msgpack.unpackb(ask(req, "x").value)
        assert (is_frozen, has_old, has_new) == (True, False, False)


def test_user_code_finds_a_command_line_without_options() -> None:
    with serving("tests.support.handlers.worker_jobs:arguments", "--max-requests", "5") as (_, req):
        assert ask(req, "x").value == msgpack.packb(["tests.support.handlers.worker_jobs"])


def test_a_signal_handled_by_user_code_does_not_keep_an_idle_worker_busy() -> None:
    with serving("tests.support.handlers.worker_jobs:listen_to_sigusr1") as (worker, req):
        assert ask(req, "x").status == 200
        worker.process.send_signal(signal.SIGUSR1)
        wait_for_log(worker, "heard")
        wait_until_asleep(worker.process.pid)
        assert ask(req, "x").status == 200


def test_sigint_is_ignored() -> None:
    with serving("tests.support.handlers.worker_jobs:hold_then_1_mb") as (worker, req):
        worker.process.send_signal(signal.SIGINT)
        send(req, "x")
        wait_for_log(worker, "began")
        worker.process.send_signal(signal.SIGINT)
        worker.release()
        assert receive(req).status == 200
        worker.release()
        assert ask(req, "x").status == 200


def test_what_a_handler_starts_can_be_interrupted() -> None:
    with serving("tests.support.handlers.worker_jobs:interrupt_children") as (worker, req):
        assert encoding.decode_payload(ask(req, "x").value) == [-signal.SIGINT, 1]
        assert "KeyboardInterrupt" in worker.log()


def test_sigterm_does_not_break_into_a_call_of_c_code() -> None:
    with serving("tests.support.handlers.worker_jobs:read_in_c") as (worker, req):
        send(req, "x")
        wait_for_log(worker, "began")
        worker.interrupt(signal.SIGTERM)
        worker.release()
        assert receive(req).value == msgpack.packb(1)
        assert worker.exit_code() == 0


def test_the_last_reply_leaves_even_if_close_fails() -> None:
    with serving("tests.support.handlers.worker_jobs:CloseFails", "--max-body", "0.04 GB") as (
        worker,
        req,
    ):
        send(req, "x")
        wait_for_log(worker, "began")
        worker.process.terminate()
        worker.release()
        assert len(receive(req).value) == 30_000_005
        assert worker.exit_code() == 1
        assert "OSError: too late" in worker.log()


def test_a_class_is_built_once_and_closed_at_the_end(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    diary = tmp_path / "diary"
    monkeypatch.setenv("DIARY", str(diary))
    with serving("tests.support.handlers.worker_jobs:Diary") as (worker, req):
        assert diary.read_text().split() == ["init", "setup"]
        assert ask(req, "one").value == msgpack.packb("one")
        assert ask(req, "two").value == msgpack.packb("two")
        worker.process.terminate()
        assert worker.exit_code() == 0
        assert diary.read_text().split() == ["init", "setup", "one", "two", "close"]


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
            "AwkwardExit": "AwkwardExit: (it has no readable message)",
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


@pytest.mark.parametrize("handler", ["exit_in_child", "ExitInChildTogether"])
def test_a_forked_child_that_calls_sys_exit_ends_with_its_status(handler: str) -> None:
    with serving(f"tests.support.handlers.worker_jobs:{handler}") as (worker, req):
        assert ask(req, "x").value == msgpack.packb(7)
        assert is_alive(worker.process.pid)


@pytest.mark.parametrize("options", [(), NAMED])
def test_sigterm_to_a_child_that_the_handler_forked_ends_the_child_alone(
    options: tuple[str, ...],
) -> None:
    with serving("tests.support.handlers.worker_jobs:terminate_a_child", *options) as (worker, req):
        for _ in range(3):
            assert encoding.decode_payload(ask(req, "x").value) == -signal.SIGTERM
        assert is_alive(worker.process.pid)


def test_sigabrt_writes_the_stack_of_a_worker_that_holds_the_gil() -> None:
    with serving("workers.demo:hang") as (worker, req):
        send(req, "hang")
        wait_until_spinning(worker.process.pid)
        worker.process.send_signal(signal.SIGABRT)
        assert worker.exit_code() == -signal.SIGABRT
        assert "in hang" in worker.log()


def test_a_class_that_fails_in_setup_ends_with_its_traceback_and_code_3() -> None:
    with started("tests.support.handlers.worker_jobs:SetupFails") as worker:
        event = worker.event()
        assert event["event"] == "boot_error"
        assert event["error"] == "OSError: no model file"
        assert 'raise OSError("no model file")' in event["traceback"]
        assert "handler.py" not in event["traceback"]
        assert worker.exit_code() == 3


def test_a_report_is_short_enough_to_be_written_while_nobody_reads() -> None:
    with started("tests.support.handlers.worker_jobs:SetupFailsAtLength") as worker:
        assert worker.exit_code() == 3
        assert "ValueError: \N{GRINNING FACE}" in worker.event()["traceback"]


def test_an_unknown_handler_ends_with_one_clear_line_and_code_2() -> None:
    with started("workers.demo:ecko") as worker:
        text = "workers.demo:ecko: there is no attribute 'ecko', did you mean 'echo'?"
        assert worker.event() == {"event": "unknown_handler", "error": text}
        assert worker.exit_code() == 2


def test_an_address_in_use_ends_with_code_3() -> None:
    with started("workers.demo:echo") as first:
        endpoint = first.event()["endpoint"]
        with started("workers.demo:echo", bind=endpoint) as second:
            event = second.event()
            assert event["event"] == "boot_error"
            assert f"Address already in use (addr='{endpoint}')" in event["error"]
            assert second.exit_code() == 3


def test_an_ipc_socket_is_its_users_alone(tmp_path: Path) -> None:
    path = tmp_path / "w"
    with started("workers.demo:echo", bind=f"ipc://{path}") as worker:
        assert worker.event()["endpoint"] == f"ipc://{path}"
        assert path.stat().st_mode & 0o777 == 0o600
        with link(f"ipc://{path}") as req:
            assert ask(req, "x").status == 200


def test_a_worker_reports_max_requests_once_and_serves_on() -> None:
    with serving("workers.demo:echo", "--max-requests", "3") as (worker, req):
        req.send_multipart(worker_messages.PING)
        assert req.recv_multipart()[-1], "a ping is no request"
        assert [ask(req, "x").status for _ in range(6)] == [200] * 6
        assert worker.event() == {"event": "worn", "why": "served 3 requests"}
        worker.process.terminate()
        assert worker.exit_code() == 0
        assert worker.launcher.recv(100) == b""
