"""A script that sends objects of its own classes, which msgpack would pack as their bases."""

from enum import IntEnum
from typing import NamedTuple

from balancer import Cluster


class Level(IntEnum):
    HIGH = 2


class Alarm(NamedTuple):
    level: Level


def check(alarm):
    return alarm.level is Level.HIGH, alarm


if __name__ == "__main__":
    for workers in (1, 0):
        with Cluster(check, workers=workers) as cluster:
            was_built, alarm = cluster.call(Alarm(Level.HIGH))
            print(was_built, alarm.level is Level.HIGH)
