"""A program with an Executor, which ends as the argument says."""

import os
import signal
import sys
import time

from balancer import Executor


def report(text):
    print(text, flush=True)


def use_after_fork(executor):
    child = os.fork()
    if child == 0:
        try:
            executor.submit(int)
        except RuntimeError as error:
            report(error)
        sys.exit()  # the hooks that run at exit must leave the parent's cluster alone
    os.waitpid(child, 0)


def kill_itself_at(event):
    """Kill this process in the middle of its start, when Python reports the audit event."""

    def on_event(name, _):
        if name == event:
            os.kill(os.getpid(), signal.SIGKILL)

    sys.addaudithook(on_event)


def main(end):
    if end.startswith("killed at "):
        kill_itself_at(end.removeprefix("killed at "))
    executor = Executor(1)
    executor.submit(report, "runs").result()
    match end:
        case "returns":
            use_after_fork(executor)
            for number in range(3):
                executor.submit(report, number)
        case "killed":
            executor.submit(time.sleep, 600)
            os.kill(os.getpid(), signal.SIGKILL)
        case "interrupted":
            executor.submit(os.kill, os.getpid(), signal.SIGINT)
            executor.submit(time.sleep, 600).result()
        case "interrupted in its block":
            with executor:
                executor.submit(time.sleep, 600)
                signal.raise_signal(signal.SIGINT)


if __name__ == "__main__":
    main(sys.argv[1])
