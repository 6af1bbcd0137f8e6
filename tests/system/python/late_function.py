"""A script whose workers cannot import its function."""

from balancer import Cluster

if __name__ == "__main__":

    def late(request):
        return request

    Cluster(late, workers=1)
