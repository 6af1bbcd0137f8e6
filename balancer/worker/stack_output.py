"""Where a worker writes its stack when it crashes or is ended: to its supervisor, or to stderr."""

import faulthandler
import os

from balancer.process.output_records import STACK_VARIABLE

STDERR = 2
descriptor = STDERR


def take_stack_pipe() -> bool:
    """If the supervisor has passed a pipe for stacks, write them to that pipe from now on. Return
    whether it has."""
    global descriptor
    if number := os.environ.pop(STACK_VARIABLE, ""):
        descriptor = int(number)
        os.set_inheritable(descriptor, False)
        write_stack_on_crash()
    return bool(number)


def write_stack_on_crash() -> None:
    """Make each fatal signal write the stacks of all threads. That includes SIGABRT, with which a
    supervisor asks a hung worker for its stack. It works even while C code holds the GIL."""
    faulthandler.enable(descriptor, all_threads=True)
