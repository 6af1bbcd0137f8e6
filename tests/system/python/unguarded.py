"""A script that forgets to ask whether it is the main program."""

from balancer import Cluster


def double(request: int) -> int:
    return 2 * request


with Cluster(double, workers=1) as cluster:
    print(cluster.call(3))
