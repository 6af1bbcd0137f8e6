"""The same handlers for a cluster and for mosec. Run this as ``PORT WORKERS CLASS`` for mosec."""

import sys
import time

from tests.tools.benchmarks.web.measured_function import note_run

BATCH_MAX = 32
WORK_S = 0.02


class Echo:
    def __call__(self, request):
        return request


class Batches:
    def batch(self, requests):
        return requests


class Work:
    def __call__(self, number):
        note_run(b"%d" % number)
        time.sleep(WORK_S)
        return "done"


if __name__ in ("__main__", "__mp_main__"):
    import mosec

    class Worker(mosec.Worker):
        handler = globals()[sys.argv[3]]()

        def forward(self, data):
            return getattr(self.handler, "batch", self.handler)(data)


if __name__ == "__main__":
    port, workers, name = sys.argv[1:]
    sys.argv += ["--address", "127.0.0.1", "--port", port, "--log-level", "error"]
    batches = {"max_batch_size": BATCH_MAX, "max_wait_time": 1} if name == "Batches" else {}
    server = mosec.Server()
    server.append_worker(Worker, num=int(workers), **batches)
    server.run()
