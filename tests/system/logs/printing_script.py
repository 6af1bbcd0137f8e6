"""A script whose handler prints more than the pipes to its stderr hold."""

import tempfile

from balancer import Cluster

LINES = 5000


def report(count):
    for number in range(count):
        print(f"line {number} of the report".ljust(60, "."))
    return count


if __name__ == "__main__":
    scratch = tempfile.TemporaryDirectory()  # its removal at the exit lets other threads run
    with Cluster(report, workers=1) as cluster:
        cluster.call(LINES)
        print("closing", flush=True)
    print("closed", flush=True)
