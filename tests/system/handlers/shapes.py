"""A handler of each shape that the guides describe."""

import signal

from balancer import current, task


def plain(number):
    return number * 2


def optional(first, second=None):
    return [first, second]


def several(a, b):
    return a - b


def bare():
    return "bare"


@task
def bare_task():
    return "refreshed"


@task(unpack=True, validate=True)
def validated(a: int, b: int = 1):
    return a - b


async def awaited(number):
    return number * 2


def chunks(count):
    yield from range(count)


class Called:
    def __call__(self, number):
        return number * 2


class Batched:
    def batch(self, numbers):
        return [number * 2 for number in numbers]


class OneMethod:
    def setup(self):
        pass

    def predict(self, number):
        return number * 2


class OneAsyncMethod:
    async def predict(self, a, b):
        return a - b


class OneGenerator:
    def predict(self, count):
        yield from range(count)


class OneBareTask:
    @task
    def predict(self):
        return "refreshed"

    def helper(self):
        return "private"


class TwoMethods:
    @task
    def predict(self, number):
        return number * 2

    @task
    def refresh(self):
        return "refreshed"


class OneLimitedTask:
    @task(unpack=True, validate=True, media_type="text/csv", try_timeout=5, retries=0)
    def predict(self, text: str, times: int = 1, hangs: bool = False):
        while hangs:
            signal.pause()
        return f"{text * times} in attempt {current().attempt}"


async def forgetful(number):
    return awaited(number)
