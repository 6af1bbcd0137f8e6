"""The stack of a worker is reduced to the frames of the user's code."""

from balancer.containment.stacks import own_stack

OURS = '  File "/env/lib/python3.11/site-packages/balancer/worker/handler.py", line 9 in handle'
WAITS = '  File "/usr/lib/python3.11/subprocess.py", line 5 in wait'
THREAD = '  File "/usr/lib/python3.11/threading.py", line 7 in run'
USERS = '  File "/srv/jobs.py", line 3 in convert'
SCRIPT = '  File "/env/bin/failover-cluster", line 8 in <module>'


def test_a_stack_keeps_the_frames_of_the_user_and_what_they_call():
    written = ["Fatal Python error: Aborted", "", "Thread 0x3 (most recent call first):", OURS]
    written += ["Thread 0x2 (most recent call first):", USERS, THREAD]
    written += ["Current thread 0x1 (most recent call first):", WAITS, USERS, THREAD, OURS, SCRIPT]
    assert own_stack([*written, "Extension modules: zmq (total: 1)"]) == [
        "The main thread is here (most recent call first):",
        WAITS,
        USERS,
        "Another thread is here (most recent call first):",
        USERS,
    ]


def test_a_stack_without_frames_of_the_user_stays_whole():
    assert own_stack(["Thread 0x1 (most recent call first):", WAITS, OURS])[1:] == [WAITS, OURS]
