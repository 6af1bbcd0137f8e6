"""A script whose handler fails in each way. ``LOG_SETUP`` is code that it runs at its top level."""

import logging
import logging.config
import os
import resource
import threading
import time

from balancer import Cluster

log = logging.getLogger("balancer")
exec(os.environ["LOG_SETUP"])


def raise_in_handler():
    raise ValueError("no header")


def raise_in_thread():
    raise ValueError("no footer")


def crash_here():
    os.abort()


def hang_here():
    time.sleep(3600)


def read(name):
    print("printed", name, flush=True)
    if name == "damaged":
        raise_in_handler()
    elif name == "thread":
        thread = threading.Thread(target=raise_in_thread)
        thread.start()
        thread.join()
    elif name == "fatal":
        crash_here()
    elif name == "endless":
        hang_here()
    return name


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    with Cluster(read, workers=1) as cluster:
        list(cluster.map(["damaged", "thread", "fatal"], once=True, return_exceptions=True))
        cluster.call("good")
        cluster.send("endless", once=True, try_timeout=0.5)
        cluster.call("good")
