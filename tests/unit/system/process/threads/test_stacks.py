"""Reading the stacks of other threads harms no program. Each program that could freeze, crash or
change the garbage collector runs in a process of its own."""

import gc
import subprocess
import sys
import threading
import weakref

import pytest

from balancer.system.process.threads.stacks import stacks_of_other_threads, variables_of
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

BEFORE = """
import gc, os, sys, threading, time
from balancer.system.process.threads.stacks import stacks_of_other_threads, variables_of

def wait(depth, has_begun):
    return wait(depth - 1, has_begun) if depth else (has_begun.set(), threading.Event().wait())

def start_waiting_thread(depth):
    has_begun = threading.Event()
    threading.Thread(target=wait, args=(depth, has_begun), daemon=True).start()
    has_begun.wait()

def during_the_read(action):
    def hook(event, _):
        if event == "sys._current_frames":
            (thread := threading.Thread(target=action)).start()
            thread.join()
    sys.addaudithook(hook)
"""


def output_of(program):
    # The imitation of macOS adds an audit hook through a .pth file. -S leaves that out, so that
    # only the programs that add a hook have one.
    command = [sys.executable, "-S", "-W", "ignore", "-c", BEFORE + program]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=PATIENCE_S)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.strip()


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
        assert variables_of(of_job)["upload"] is upload()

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


def test_garbage_with_a_thread_local_does_not_freeze_it():
    program = """
def drop_a_cycle(phase, _):
    if phase == "stop":
        cycle = [threading.local()]
        cycle.append(cycle)

for _ in range(5):
    start_waiting_thread(3)
gc.callbacks.append(drop_a_cycle)
gc.set_threshold(1)
print(len(stacks_of_other_threads()))"""
    assert output_of(program) == "5"


def test_the_collector_does_not_start_while_the_frames_are_read():
    """A finalizer could let the other thread run on, and its frames would be gone."""
    program = """
start_waiting_thread(500)
phases = []
gc.callbacks.append(lambda phase, _: phases.append(phase))
gc.set_threshold(10)
stacks_of_other_threads()
print(phases.count("start"))"""
    # Python makes an object for each frame that is read, so 500 frames would start 45 collections.
    assert int(output_of(program)) < 15


@pytest.mark.slow
def test_no_other_thread_sees_the_pause():
    program = """
def read():
    for _ in range(300):
        stacks_of_other_threads()

for _ in range(5):
    start_waiting_thread(200)
gc.set_threshold(5000)
sys.setswitchinterval(0.00001)
(reader := threading.Thread(target=read)).start()
seen = set()
while reader.is_alive():
    seen.add((gc.isenabled(), gc.get_threshold()[0]))
print(seen)"""
    assert output_of(program) == "{(True, 5000)}"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "meanwhile", "after"),
    [
        ("None", "None", "True 5000"),
        ("gc.disable()", "None", "False 5000"),
        ("gc.set_threshold(0)", "None", "True 0"),
        ("None", "gc.disable()", "False 5000"),
        ("gc.disable()", "gc.enable()", "True 5000"),
        ("None", "gc.set_threshold(9000)", "True 9000"),
    ],
)
def test_the_collector_stays_as_the_application_has_set_it(before, meanwhile, after):
    program = f"""
gc.set_threshold(5000)
{before}
during_the_read(lambda: {meanwhile})
stacks_of_other_threads()
print(gc.isenabled(), gc.get_threshold()[0])"""
    assert output_of(program) == after


def test_a_child_that_is_forked_during_the_read_has_the_settings_of_the_application():
    program = """
def fork():
    if os.fork() == 0:
        print(gc.isenabled(), gc.get_threshold()[0], flush=True)
        os._exit(0)
    os.wait()

gc.set_threshold(5000)
during_the_read(fork)
stacks_of_other_threads()"""
    assert output_of(program) == "True 5000"


def test_the_pause_ends_if_an_audit_hook_forbids_the_read():
    program = """
gc.set_threshold(5000)
sys.addaudithook(lambda event, _: event == "sys._current_frames" and 1 / 0)
try:
    stacks_of_other_threads()
except ZeroDivisionError:
    print(gc.get_threshold()[0])"""
    assert output_of(program) == "5000"


def test_a_second_read_of_variables_survives_a_finalizer_that_lets_the_thread_end():
    program = """
class Upload:
    def __del__(self):
        may_end.set()
        if threading.current_thread() is not thread:
            thread.join()
        print("freed")

def work():
    upload, name, size, kind = Upload(), "a", 1, "b"
    turns.wait(), turns.wait()
    upload = None
    turns.wait()
    may_end.wait()

def read():
    stack = stacks_of_other_threads().get(thread.ident, [])
    return [variables_of(frame)["name"] for frame in stack if frame.f_code is work.__code__]

turns, may_end = threading.Barrier(2), threading.Event()
(thread := threading.Thread(target=work)).start()
turns.wait()
assert read() == ["a"]
turns.wait(), turns.wait()
read()
thread.join()"""
    assert output_of(program) == "freed"


def test_a_read_of_variables_leaves_a_debugger_and_the_variables_alone():
    program = """
def trace(frame, event, _):
    events.append((frame.f_code.co_name, event))
    return trace if frame.f_code.co_name == "traced" else None

def untraced(name):
    turns.wait(), turns.wait()
    print(sorted(locals()))

def traced():
    untraced("a")

events, turns = [], threading.Barrier(2)
threading.settrace(trace)
(thread := threading.Thread(target=traced)).start()
turns.wait()
for frame in stacks_of_other_threads()[thread.ident][-5:-3]:
    variables_of(frame)
turns.wait()
thread.join()
print(("traced", "return") in events)"""
    assert output_of(program).splitlines() == ["['name']", "True"]


def test_a_function_that_has_returned_is_left_out_while_its_variables_are_freed():
    program = """
class Connection:
    def __del__(self):
        wait(0, is_closing)

def has_returned():
    connection = Connection()

is_closing = threading.Event()
threading.Thread(target=lambda: has_returned(), daemon=True).start()
is_closing.wait()
[stack] = stacks_of_other_threads().values()
print(*(frame.f_code.co_name for frame in stack))"""
    assert " __del__ <lambda> run " in output_of(program)


def test_a_comprehension_that_reuses_the_name_of_a_cell_can_be_read():
    program = """
def work():
    name = 1
    return lambda: name, [wait(0, has_begun) for name in range(2)]

has_begun = threading.Event()
threading.Thread(target=work, daemon=True).start()
has_begun.wait()
[stack] = stacks_of_other_threads().values()
print(any("self" in variables for variables in [*map(variables_of, stack)]))"""
    assert output_of(program) == "True"


if sys.version_info >= (3, 14):

    def test_a_running_subinterpreter_does_not_crash_it():
        program = """
from concurrent.futures import InterpreterPoolExecutor

with InterpreterPoolExecutor(1) as pool:
    job = pool.submit(exec, "def f(k): return k if k < 2 else f(k - 1) + f(k - 2)\\nf(30)", {})
    while not job.done():
        stacks_of_other_threads()
start_waiting_thread(1)
print(len(stacks_of_other_threads()))"""
        assert output_of(program) == "1"
