"""A program whose signal handlers use the Executor that they interrupt."""

import random
import signal
import time
from contextlib import suppress

from balancer import Executor


def submit_in_a_handler():
    """Interrupt the first call, which starts the first worker."""
    futures = []
    with Executor(1) as executor:
        signal.signal(signal.SIGALRM, lambda *_: futures.append(executor.submit(int, "7")))
        signal.setitimer(signal.ITIMER_REAL, 0.001)
        executor.submit(int).result()
    print(futures[0].result())


def shut_down_in_a_handler():
    """Interrupt a thread that submits calls, at random moments."""
    chance = random.Random(7)
    for _ in range(5):
        executor = Executor(1)
        executor.submit(int).result()
        signal.signal(signal.SIGALRM, lambda *_, executor=executor: executor.shutdown())
        signal.setitimer(signal.ITIMER_REAL, chance.uniform(0.001, 0.05))
        with suppress(RuntimeError):  # it is shut down
            while True:
                executor.submit(int)


def cancel_in_a_handler():
    """Interrupt a thread that holds a future which the Executor is about to mark as running."""
    with Executor(1) as executor:
        executor.submit(int).result()
        first, second, third = [executor.submit(time.sleep, s) for s in (0.1, 0, 0)]
        with second._condition:  # as concurrent.futures.wait() does
            time.sleep(0.3)
            third.cancel()
        first.result()


if __name__ == "__main__":
    cancel_in_a_handler()
    submit_in_a_handler()
    shut_down_in_a_handler()
