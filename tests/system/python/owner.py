"""A program with a cluster: print the cluster's name, then end as the argument says."""

import os
import signal
import sys
import threading
import time

from balancer import Cluster
from tests.support.handlers import embedded_jobs as jobs

LONG = "takes longer than the test waits"

if __name__ == "__main__":
    cluster = Cluster(jobs.double, workers=1, drain_timeout=600, **jobs.LONG_LIMITS)
    assert cluster.call(3) == 6
    print(cluster.name, flush=True)
    match sys.argv[1]:
        case "killed after a fork":
            if os.fork() == 0:
                time.sleep(600)
            os.kill(os.getpid(), signal.SIGKILL)
        case "returns":
            pass
        case "collects":
            del cluster
            time.sleep(600)
        case "interrupted":
            threading.Thread(target=cluster.send, args=(LONG,), daemon=True).start()
            with cluster:
                while cluster.status()["totals"]["open"] == 0:
                    time.sleep(0.01)
                signal.raise_signal(signal.SIGINT)
