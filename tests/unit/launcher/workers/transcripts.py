"""Search what a simulated cluster has logged and sent."""


def lines_with(cluster, words):
    """Return the lines of the transcript that contain these words, without their times."""
    return [line.split(maxsplit=1)[1] for line in cluster.transcript if words in line]


def ask_to_replace_the_worker(cluster):
    """Act as the balancer does when a lane of the only worker ignores its cancellation. The made-up
    workers have no lanes."""
    [worker] = cluster.balancer.core.pools.workers()
    cluster.balancer._report("replace", worker.id, request="r")
