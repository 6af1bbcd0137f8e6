"""Callers that send GETs and POSTs without a pause, while something happens to the server."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count

from tests.support.waiting import wait_until

REQUESTS_MAX = 1_000_000


class Outcomes(list):
    """The method, the unique text and the answer of each request so far."""

    def wait_for_more(self, number=32):
        wanted = len(self) + number
        wait_until(lambda: len(self) >= wanted)


@contextmanager
def steady_callers(ask, callers):
    """Call ``ask(method, text)`` from so many threads until the block ends."""

    def call(method):
        while not is_over.is_set() and (number := next(numbers)) < REQUESTS_MAX:
            outcomes.append((method, text := f"text-{number}", ask(method, text)))

    outcomes, numbers, is_over = Outcomes(), count(), threading.Event()
    with ThreadPoolExecutor(callers) as threads:
        ends = threads.map(call, ["GET", "POST"] * (callers // 2))
        try:
            yield outcomes
        finally:
            is_over.set()
        list(ends)
