"""Results that the HTTP gateway cannot send, and a request that kills its worker."""

import math
import signal

import msgpack

from balancer import task


class Jobs:
    @task
    def tuple_key(self, request):
        return {("a private key", 1): 1}

    @task
    def chunks(self, request):
        yield from [1] * request + [{"a private key": math.nan}]

    @task(media_type="text/plain; charset=ascii")
    def text(self, request):
        return "a private é"

    @task
    def crash(self, request):
        signal.raise_signal(signal.SIGKILL)

    @task
    def hang(self, request):
        signal.pause()

    @task
    def number(self, request: str):
        return {"a private key": [1.5, float(request)]}

    @task
    def like_nan(self, request):
        return [msgpack.packb(math.nan)]
