"""The states of a spare slot: one of a pool with a range that gets a worker when a request waits.

::

    FREE --StartWorker--> STARTING --ready--> (in use) --StopWorker--> STOPPING --exited--> FREE

A slot that is FREE or STOPPING is no worker of its pool, so no rule counts it as a worker that is
down. The launcher knows whether a slot has a process. Its ``SlotSpare`` holds in any state.
"""

from enum import StrEnum


class Spare(StrEnum):
    FREE = "free"
    STARTING = "starting"
    """It is a worker again, but its worker has not been ready yet."""
    STOPPING = "stopping"
    """Its last process still exits, and may hold a GPU."""


def by_number(slot: str) -> tuple[int, str]:
    """Sort the slots of one pool by their numbers, with which their names end."""
    return len(slot), slot
