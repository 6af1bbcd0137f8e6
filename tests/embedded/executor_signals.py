"""A program whose signal handlers use the Executor that they interrupt."""

import random
import signal
from contextlib import suppress

from balancer import Executor


def submit_in_a_handler():
    """Interrupt the first call, which starts the cluster."""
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


if __name__ == "__main__":
    submit_in_a_handler()
    shut_down_in_a_handler()
