"""A worker writes its stack when it is aborted."""

import signal

from tests.support.worker_process import (
    send,
    serving,
    wait_until_spinning,
)


def test_sigabrt_writes_the_stack_of_a_worker_that_holds_the_gil() -> None:
    with serving("workers.demo:hang") as (worker, req):
        send(req, "hang")
        wait_until_spinning(worker.process.pid)
        worker.process.send_signal(signal.SIGABRT)
        assert worker.exit_code() == -signal.SIGABRT
        assert "in hang" in worker.log()
