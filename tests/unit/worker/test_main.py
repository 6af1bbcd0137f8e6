"""How a worker process comes and goes."""

from pathlib import Path

import msgpack
import pytest

from tests.support.processes import is_alive
from tests.support.worker_process import (
    ask,
    receive,
    send,
    serving,
    started,
    wait_for_log,
)


@pytest.mark.slow
def test_loaded_objects_are_frozen_and_old_and_new_garbage_is_collected() -> None:
    with serving("tests.support.handlers.worker_jobs:Garbage") as (_, req):
        is_frozen, has_old, has_new = msgpack.unpackb(ask(req, "x").value)
        assert (is_frozen, has_old, has_new) == (True, False, False)


@pytest.mark.slow
def test_user_code_finds_a_command_line_without_options() -> None:
    with serving("tests.support.handlers.worker_jobs:arguments", "--max-requests", "5") as (_, req):
        assert ask(req, "x").value == msgpack.packb(["tests.support.handlers.worker_jobs"])


@pytest.mark.slow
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


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize("handler", ["exit_in_child", "ExitInChildTogether"])
def test_a_forked_child_that_calls_sys_exit_ends_with_its_status(handler: str) -> None:
    with serving(f"tests.support.handlers.worker_jobs:{handler}") as (worker, req):
        assert ask(req, "x").value == msgpack.packb(7)
        assert is_alive(worker.process.pid)


@pytest.mark.slow
def test_a_class_that_fails_in_setup_ends_with_its_traceback_and_code_3() -> None:
    with started("tests.support.handlers.worker_jobs:SetupFails") as worker:
        event = worker.event()
        assert event["event"] == "boot_error"
        assert event["error"] == "OSError: no model file"
        assert 'raise OSError("no model file")' in event["traceback"]
        assert "handler.py" not in event["traceback"]
        assert worker.exit_code() == 3


@pytest.mark.slow
def test_a_report_is_short_enough_to_be_written_while_nobody_reads() -> None:
    with started("tests.support.handlers.worker_jobs:SetupFailsAtLength") as worker:
        assert worker.exit_code() == 3
        assert "ValueError: \N{GRINNING FACE}" in worker.event()["traceback"]


@pytest.mark.slow
def test_an_unknown_handler_ends_with_one_clear_line_and_code_2() -> None:
    with started("workers.demo:ecko") as worker:
        text = "workers.demo:ecko: there is no attribute 'ecko', did you mean 'echo'?"
        assert worker.event() == {"event": "unknown_handler", "error": text}
        assert worker.exit_code() == 2
