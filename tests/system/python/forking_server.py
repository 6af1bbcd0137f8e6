"""Create a cluster, fork as uWSGI does, and print the results of both processes' calls."""

import ctypes
import os
import sys

from balancer import Cluster
from tests.support.handlers import embedded_jobs as jobs

if __name__ == "__main__":
    cluster = Cluster(jobs.double, workers=1, **jobs.LONG_LIMITS)
    pid = ctypes.PyDLL(None).fork()  # unlike os.fork(), this runs none of Python's hooks
    if pid == 0:
        print(cluster.call(21))
        sys.exit()
    print(os.waitpid(pid, 0)[1], cluster.call(1))
