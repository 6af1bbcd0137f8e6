"""A program that submits calls, and ends without reading their results.

Usage: python -m tests.system.clients.ending_program ENDING FOLDER [ADDRESS]
"""

import sys

if sys.argv[1:2] == ["gevent"]:
    from gevent import monkey

    monkey.patch_all()

import atexit
import multiprocessing
import os
import signal
import threading
from pathlib import Path

from balancer import Client, Cluster
from balancer.client import submitted_calls
from tests.support.handlers import embedded_jobs as jobs
from tests.support.waiting import NEVER_S, wait_until

CALLS = 150
"""More calls than are in flight at once, so that draining the cluster would not run them all."""


def submit(*, must_wait=False):
    return [client.submit([folder, "job", must_wait]) for _ in range(CALLS)]


def release():
    Path(folder, "job").touch()


def plain():
    submit()


gevent = plain


def close():
    submit()
    client.close()
    os._exit(0)


def success_inside_with():
    with client:
        submit()
        sys.exit(0)


def success_before_close():
    try:
        submit()
        sys.exit()
    finally:
        client.close()


def exit_handler():
    submit()
    atexit.register(os._exit, 0)


def thread():
    threading.Thread(target=lambda: (threading.main_thread().join(), submit())).start()


def callback():
    client.submit([folder, "first", True]).add_done_callback(lambda _: submit())
    Path(folder, "first").touch()


def child_submits():
    child = multiprocessing.get_context("fork").Process(target=submit)
    child.start()
    child.join()


def child_exits():
    submit(must_wait=True)
    if (pid := os.fork()) == 0:
        sys.exit(0)
    assert os.waitpid(pid, 0)[1] == 0
    release()


def close_in_a_signal_handler():
    """The handler interrupts the only thread that reads the socket."""
    signal.signal(signal.SIGUSR2, lambda *_: (release(), client.close(), os._exit(0)))

    def interrupt():
        wait_until(Path(folder, "begun").exists)
        submit()
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR2)

    threading.Thread(target=interrupt).start()
    client.call([folder, "job", True])


def exception():
    submit(must_wait=True)
    atexit.register(client.close)
    raise KeyError("the program's own")


def close_after_an_exception():
    try:
        exception()
    finally:
        client.close()


def waits():
    submitted_calls.QUIET_EXIT_S, submitted_calls.GONE_S = 0, NEVER_S
    signal.signal(signal.SIGINT, signal.default_int_handler)
    submit()


def gone():
    submitted_calls.GONE_S = 0.1
    submit()


def unread_map():
    client.map([1])


if __name__ == "__main__":
    ending, folder, *address = sys.argv[1:]
    if address:
        client = Client(address, timeout=NEVER_S)
    else:
        client = Cluster(jobs.note_and_wait, workers=1, drain_timeout=0, **jobs.LONG_LIMITS)
    globals()[ending]()
