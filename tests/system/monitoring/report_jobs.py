"""Results that the HTTP gateway cannot send, and a request that kills its worker."""

import math
import signal

from balancer import task


class Jobs:
    @task
    def nan(self, request):
        return {"a private key": math.nan}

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
