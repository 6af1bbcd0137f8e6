"""A script that sends tuples, and a named tuple of its own, in each kind of call."""

from collections import OrderedDict, namedtuple
from dataclasses import dataclass
from datetime import date

import numpy

from balancer import Cluster, task

Pair = namedtuple("Pair", "a b")


@dataclass
class Unregistered:
    size: tuple


class Jobs:
    @task
    def echo(self, value):
        return value

    @task
    def clear(self, picture, point):
        picture[point] = 0
        return picture

    @task
    def both(self, a, b):
        return a, b

    @task
    def each(self, values):
        yield from values


VALUES = [
    (),
    (1, [2, (3,)], {"a": ((), [])}),
    {(1, 2): (date(2020, 1, 2),)},
    [(number, [number]) for number in range(40)],
    [{"at": (number, 0.5)} for number in range(40)] + [{"at": [1, 2]}],
]


def check(cluster):
    echo = cluster.function("echo")
    assert [*map(echo, VALUES)] == [cluster.call.echo(one) for one in VALUES] == VALUES
    assert [*cluster.function("echo", chunksize=2).map(VALUES)] == VALUES
    assert [*cluster.map.echo(VALUES, chunksize=2)] == VALUES
    assert [*cluster.function("each").stream(VALUES)] == VALUES
    assert type(echo(Pair(1, 2))) is Pair
    assert echo([Pair(1, 2)] * 40) == [(1, 2)] * 40
    assert echo(Unregistered((1, 2))) == {"size": (1, 2)}
    assert cluster.function("clear")(numpy.ones((2, 2)), point=(0, 1)).sum() == 3
    assert cluster.call.both((1,), 2) == ((1,), 2)
    assert cluster.call.both(Pair(1, 2)) == cluster.call.both(OrderedDict(b=2, a=1)) == (1, 2)
    for chunksize in (1, 2):
        results = cluster.map.both(zip([(1,), 2], "ab", strict=True), chunksize=chunksize)
        assert [*results] == [((1,), "a"), (2, "b")]


if __name__ == "__main__":
    for options in {"workers": 0}, {"workers": 1}, {"workers": 1, "concurrency": 2}:
        with Cluster(Jobs, timeout=600, **options) as cluster:
            check(cluster)
        print(True)
