"""Run a command for which the kernel refuses to set some resource limits, as gVisor does.

Usage: refuse_limits.py NUMBER[,NUMBER...] COMMAND...
"""

import ctypes
import errno
import os
import struct
import sys

PRLIMIT = {"x86_64": 302, "aarch64": 261}.get(os.uname().machine)
"""The number of the system call behind ``setrlimit``."""
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
ALLOW, FAIL = 0x7FFF0000, 0x50000
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2


def refuse(limit):
    """Make the kernel refuse to set the limit. The limit can still be read."""
    steps = [
        (LOAD, 0, 0, 0),  # the system call
        (JUMP_IF_EQUAL, 0, 5, PRLIMIT),
        (LOAD, 0, 0, 24),  # its second argument: the limit
        (JUMP_IF_EQUAL, 0, 3, limit),
        (LOAD, 0, 0, 32),  # its third argument: the address of the new value
        (JUMP_IF_EQUAL, 1, 0, 0),
        (RETURN, 0, 0, FAIL | errno.EPERM),
        (RETURN, 0, 0, ALLOW),
    ]
    add_filter(steps)


def add_filter(steps):
    """Add the seccomp filter with these BPF instructions to this process and its children."""
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    prctl = ctypes.CDLL(None).prctl
    assert prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
    assert prctl(PR_SET_SECCOMP, ctypes.c_ulong(SECCOMP_MODE_FILTER), program) == 0


if __name__ == "__main__":
    for number in sys.argv[1].split(","):
        refuse(int(number))
    os.execvp(sys.argv[2], sys.argv[2:])
