"""Where a worker writes its stack when it crashes or is ended: to its supervisor, or to stderr."""

import faulthandler
import os

from balancer.process.output_records import STACK_VARIABLE

STDERR = 2
descriptor = STDERR


def take_stack_pipe() -> bool:
    """Write stacks to the supervisor's pipe from now on. Return False if there is none."""
    global descriptor
    if number := os.environ.pop(STACK_VARIABLE, ""):
        descriptor = int(number)
        os.set_inheritable(descriptor, False)
        write_stack_on_crash()
    return bool(number)


def write_stack_on_crash() -> None:
    """Have fatal signals write the stacks of all threads. SIGABRT is one of them, and is how a
    worker that hangs is asked for its stack, even where C code holds the GIL."""
    faulthandler.enable(descriptor, all_threads=True)
