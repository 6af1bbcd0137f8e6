"""Handlers that fork, or that a timer samples."""

import multiprocessing
import signal
from collections import deque

_samples = deque(maxlen=10)


def terminate_at_once(rounds):
    exit_codes = []
    for _ in range(rounds):
        child = multiprocessing.get_context("fork").Process(target=signal.pause)
        child.start()
        child.terminate()
        child.join(30)
        exit_codes.append(child.exitcode)
        if child.exitcode is None:
            child.kill()
            break
    return exit_codes


class Sampled:
    def setup(self):
        signal.signal(signal.SIGALRM, lambda number, frame: _samples.append(frame))
        signal.setitimer(signal.ITIMER_REAL, 0.001, 0.001)

    def __call__(self, request):
        return len(request)

    def close(self):
        signal.setitimer(signal.ITIMER_REAL, 0)
