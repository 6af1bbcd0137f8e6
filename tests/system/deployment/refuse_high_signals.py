"""Run a command for which the kernel refuses to send the four highest signals, as QEMU 10 does.

Usage: python -m tests.system.deployment.refuse_high_signals COMMAND...
"""

import errno
import os
import signal
import sys

from tests.support.containment.refuse_limits import (
    ALLOW,
    FAIL,
    JUMP_IF_EQUAL,
    LOAD,
    RETURN,
    add_filter,
)

KILL = {"x86_64": 62, "aarch64": 129}.get(os.uname().machine)
PIDFD_SEND_SIGNAL = 424
JUMP_IF_GREATER = 0x25

if __name__ == "__main__":
    add_filter(
        [
            (LOAD, 0, 0, 0),  # the system call
            (JUMP_IF_EQUAL, 1, 0, KILL),
            (JUMP_IF_EQUAL, 0, 3, PIDFD_SEND_SIGNAL),
            (LOAD, 0, 0, 24),  # its second argument: the signal
            (JUMP_IF_GREATER, 0, 1, signal.SIGRTMAX - 4),
            (RETURN, 0, 0, FAIL | errno.EINVAL),
            (RETURN, 0, 0, ALLOW),
        ]
    )
    os.execvp(sys.argv[1], sys.argv[1:])
