"""Handlers whose exceptions quote a password."""

import os
from pathlib import Path

from balancer import BadRequest, Retry, replace_worker, task

SECRET = "made-up-password"


class Leaky:
    def setup(self):
        if Path(os.environ["BROKEN"]).exists():
            raise ConnectionError(SECRET)

    @task
    def raises(self, request):
        raise ConnectionError(SECRET)

    @task
    def returns(self, request):
        return ConnectionError(SECRET)

    @task
    def retries(self, request):
        raise Retry(SECRET, after=80_000)

    @task
    def streams(self, count):
        yield from range(count)
        raise ConnectionError(SECRET)

    @task
    def leaves(self, request):
        replace_worker(ConnectionError(SECRET))
        return 1

    @task
    def refuses(self, request):
        raise BadRequest("size is missing")

    @task(validate=True)
    def validates(self, size: int):
        return size


def app(environ, start_response):
    raise Retry(SECRET, after=80_000) if environ["PATH_INFO"] == "/retries" else OSError(SECRET)
