"""Search what a simulated cluster has logged and sent."""


def lines_with(cluster, words):
    """Return the lines of the transcript that contain these words, without their times."""
    return [line.split(maxsplit=1)[1] for line in cluster.transcript if words in line]
