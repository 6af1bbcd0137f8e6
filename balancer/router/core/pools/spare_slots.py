"""The states of a spare slot.

Only a pool with a range, whose number of workers follows the load, has spare slots.

::

    FREE --StartWorker--> STARTING --ready--> (in use) --StopWorker--> STOPPING --exited--> FREE

A slot that is FREE or STOPPING has no entry among its pool's workers, so the balancer never
mistakes it for a worker that is down. Only the launcher knows for certain whether a slot has a
process. So when the launcher reports with the event ``SlotSpare`` that a slot has no worker, the
core accepts that in any state.
"""

from enum import StrEnum


class Spare(StrEnum):
    FREE = "free"
    """The slot has no process, and a worker can be started in it."""
    STARTING = "starting"
    """A worker was requested for the slot. It counts as a worker of the pool, but is not ready
    yet."""
    STOPPING = "stopping"
    """The slot's last process is still exiting. No new worker starts yet, because the old process
    may still hold a resource such as a GPU."""


def by_number(slot: str) -> tuple[int, str]:
    """Return a key that sorts the slots of one pool by the numbers with which their names end."""
    return len(slot), slot
