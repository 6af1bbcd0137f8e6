"""The commands that the launcher sends to the Dask process, which is the engine.

The launcher also forwards the balancer's reports about the workers on Dask to that process.
"""

from typing import Any, Literal, TypedDict

from balancer.protocol.control.balancer_protocol import InUse, RestartRequest


class EngineSettings(TypedDict):
    """Gives the Dask process a configuration to apply. ``start`` is its first message. ``scale``
    changes only the numbers of workers. ``reload`` makes it send the project's code to the machines
    again, and replace all workers."""

    op: Literal["start", "scale", "reload"]
    config: dict[str, Any]
    """A ``Config``, as ``to_json`` returns it."""
    key: str | None
    project: str
    had_workers: bool
    spare: list[str]
    """The names of the slots that are to have no worker; see ``SpareSlots``."""
    waiter: float | None
    """A number that identifies the user's command that waits for the result, such as ``reload``.
    The Dask process repeats the number in its answer. None if no command waits."""


class SpareSlots(TypedDict):
    """Tells the Dask process which slots (places for a worker in a pool) are not needed at present.

    Every other slot is to have a worker. A worker in a slot of the list is stopped once the
    balancer has disconnected from it.
    """

    op: Literal["spare"]
    spare: list[str]


class RestartWorker(TypedDict):
    op: Literal["restart"]
    worker: str
    waiter: float | None


class KillWorker(TypedDict):
    op: Literal["kill"]
    worker: str


class Stop(TypedDict):
    op: Literal["stop"]


DaskCommand = (
    EngineSettings | SpareSlots | RestartWorker | KillWorker | Stop | InUse | RestartRequest
)
