"""The stack of a worker is reduced to the frames of the user's code."""

from collections import deque

import pytest

from balancer.system.containment.stacks import CrashStack, own_stack, place_in

OURS = '  File "/env/lib/python3.15/site-packages/balancer/worker/handler.py", line 9 in handle'
WAITS = '  File "/usr/lib/python3.15/subprocess.py", line 5 in wait'
THREAD = '  File "/usr/lib/python3.15/threading.py", line 7 in run'
USERS = '  File "/srv/jobs.py", line 3 in convert'
SCRIPT = '  File "/env/bin/failover-cluster", line 8 in <module>'
MAIN = '  File "/env/lib/python3.15/site-packages/balancer/worker/__main__.py", line 2 in main'
POLLS = '  File "/env/lib/python3.15/site-packages/zmq/sugar/poll.py", line 4 in poll'
PACKS = (
    '  File "/env/lib/python3.15/site-packages/balancer/protocol/wire/__init__.py", line 6 in pack'
)
NAMESAKE = '  File "/srv/balancer/worker/invoices.py", line 1 in total'
CRASHED = "Current thread 0x1 (most recent call first):"
OTHER = "Thread 0x2 [reader] (most recent call first):"


def shown_of_crash(*written):
    stack = CrashStack(deque())
    return [shown for line in written for shown in stack.add(line)]


def test_a_stack_keeps_the_frames_of_the_user_and_what_they_call():
    written = ["Fatal Python error: Aborted", "", "Thread 0x3 (most recent call first):", OURS]
    written += ["Thread 0x2 (most recent call first):", USERS, THREAD]
    written += ["Current thread 0x1 (most recent call first):", WAITS, USERS, THREAD, MAIN, SCRIPT]
    assert own_stack([*written, "Extension modules: zmq (total: 1)"]) == [
        "The main thread is here (most recent call first):",
        WAITS,
        USERS,
        "Another thread is here (most recent call first):",
        USERS,
    ]


def test_a_stack_without_frames_of_the_user_stays_whole():
    assert own_stack(["Thread 0x1 (most recent call first):", WAITS, OURS])[1:] == [WAITS, OURS]


@pytest.mark.parametrize(
    ("frames", "own"),
    [
        ([WAITS, USERS, THREAD, OURS, MAIN, SCRIPT], [WAITS, USERS]),
        ([OURS, USERS, THREAD], [USERS]),
        ([USERS, OURS, USERS, MAIN], [USERS, USERS]),
        ([NAMESAKE, OURS], [NAMESAKE]),
        ([POLLS, USERS], [POLLS, USERS]),
        ([POLLS, PACKS, OURS, THREAD], []),
    ],
)
def test_a_hang_and_a_crash_take_the_same_frames_for_the_users(frames, own):
    written = [OTHER, *frames, "", CRASHED, USERS]
    for shown in (own_stack(written), shown_of_crash(*written)):
        assert sorted(line for line in shown if "File" in line) == sorted([*own, USERS])
        assert sum("most recent" in line for line in shown) == 1 + bool(own)


@pytest.mark.parametrize("heading", [CRASHED, "Stack (most recent call first):"])
@pytest.mark.parametrize("remarks", [[], ["  Garbage-collecting"]])
@pytest.mark.parametrize("frame", [OURS, WAITS, USERS])
def test_the_frame_that_has_crashed_is_shown_at_once(heading, remarks, frame):
    wanted = [heading, *remarks, frame]
    assert shown_of_crash(*wanted) == wanted
    assert shown_of_crash(*wanted, OURS, THREAD, MAIN, SCRIPT) == wanted


def test_a_crash_keeps_its_other_lines_and_drops_the_threads_without_user_code():
    first, last = "Fatal Python error: Aborted", "Extension modules: zmq (total: 1)"
    empty = "  <no Python frame>"
    written = [first, "", OTHER, empty, "", OTHER, WAITS, OURS, "", CRASHED, empty, "", last]
    assert shown_of_crash(*written) == [first, CRASHED, empty, last]


def test_a_stack_that_python_has_cut_off_keeps_the_frames_that_the_user_may_have_called():
    written = [CRASHED, WAITS, WAITS, "  ..."]
    assert shown_of_crash(*written) == written


def test_the_c_stack_of_each_crash_ends_where_python_code_runs():
    native = '  Binary file "/lib/libfast.so", at +0x1 [0x2]'
    python = '  Binary file "/bin/python", at _PyEval_EvalFrameDefault+0x3 [0x4]'
    wanted = ["Current thread's C stack trace (most recent call first):", native, python]
    assert shown_of_crash(*wanted, native, python, "") == wanted


def test_a_c_stack_is_shown_once_whatever_its_addresses():
    def written(last, address):
        frames = (f'  Binary file "/lib/{one}.so", at +0x1 [{address}]' for one in ("libc", last))
        caller = f'  Binary file "/bin/python3.15", at _Py_Call+{address} [{address}]'
        return ["Current thread's C stack trace (most recent call first):", *frames, caller]

    first, again, other = written("fast", "0x2"), written("fast", "0x3"), written("slow", "0x4")
    same = "The C stack is the same as in an earlier crash."
    assert shown_of_crash(*first, "", *again, "", *other, "") == [*first, same, *other]


def test_the_place_is_the_user_s_line_that_has_called_an_installed_library():
    library = '  File "/env/lib/python3.15/site-packages/PIL/Image.py", line 9 in load'
    assert place_in([CRASHED, library, USERS]) == place_in([USERS]) != ""
    assert place_in([CRASHED, library]) == "in load (Image.py:9)"


@pytest.mark.parametrize(
    ("stack", "place"),
    [
        ([CRASHED, WAITS, USERS, NAMESAKE], "in convert (jobs.py:3)"),
        (['  File "/srv/jobs.py", line 2, in load'], "in load (jobs.py:2)"),
        (['  File "/srv/jobs.py", line 2 in <lambda>', USERS], "in convert (jobs.py:3)"),
        ([CRASHED, WAITS, "  <no Python frame>"], ""),
    ],
)
def test_the_place_is_the_innermost_named_function_outside_the_standard_library(stack, place):
    assert place_in(stack) == place


def test_the_place_of_a_crash_is_in_the_latest_thread_that_has_crashed():
    stack = CrashStack(deque())
    for line in [CRASHED, NAMESAKE, "", OTHER, NAMESAKE, "", CRASHED, USERS, "", OTHER, NAMESAKE]:
        stack.add(line)
    assert stack.crashed_thread == [USERS]
