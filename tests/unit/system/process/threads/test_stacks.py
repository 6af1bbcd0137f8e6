"""Reading the stacks of other threads harms no program."""

import gc
import subprocess
import sys
import threading
import weakref

from balancer.system.process.threads.stacks import stacks_of_other_threads
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

BESIDE_A_SUBINTERPRETER = """
from concurrent.futures import InterpreterPoolExecutor
from balancer.system.process.threads.stacks import stacks_of_other_threads

with InterpreterPoolExecutor(1) as pool:
    job = pool.submit(exec, "def f(k): return k if k < 2 else f(k - 1) + f(k - 2)\\nf(30)", {})
    while not job.done():
        stacks_of_other_threads()
    job.result()
    print(len(stacks_of_other_threads()))
"""


def test_it_returns_the_frames_of_other_threads_and_keeps_nothing_alive():
    has_begun, may_end = threading.Event(), threading.Event()

    def job(upload):
        has_begun.set()
        may_end.wait(PATIENCE_S)

    def look():
        stacks = stacks_of_other_threads()
        assert threading.get_ident() not in stacks
        *_, of_job, _, _, outermost = stacks[thread.ident]
        assert outermost.f_code.co_name == "_bootstrap"
        assert of_job.f_locals["upload"] is upload()

    thread = threading.Thread(target=job, args=[argument := threading.Event()])
    upload = weakref.ref(argument)
    del argument
    thread.start()
    assert has_begun.wait(PATIENCE_S)
    gc.disable()
    try:
        look()
        may_end.set()
        thread.join()
        assert upload() is None
    finally:
        may_end.set()
        gc.enable()


def test_a_running_subinterpreter_does_not_crash_it():
    command = [sys.executable, "-c", BESIDE_A_SUBINTERPRETER]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=PATIENCE_S)
    assert (done.returncode, done.stdout, done.stderr) == (0, "1\n", "")
