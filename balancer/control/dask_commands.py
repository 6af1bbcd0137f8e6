"""The launcher's commands to the process that runs workers on Dask.

The launcher also passes on those of the balancer's reports that concern these workers.
"""

from typing import Any, Literal, TypedDict

from balancer.control.balancer_protocol import InUse, RestartRequest


class EngineSettings(TypedDict):
    """Use this configuration. ``start`` is the first message. ``scale`` changes only the numbers of
    workers. ``reload`` sends the project's code again, and replaces all workers."""

    op: Literal["start", "scale", "reload"]
    config: dict[str, Any]
    """A ``Config``, as ``to_json`` returns it."""
    key: str | None
    project: str
    had_workers: bool
    spare: list[str]
    """As in ``SpareSlots``."""
    waiter: float | None
    """Identifies the user's command that waits for the result, if there is one."""


class SpareSlots(TypedDict):
    """Have no worker in these slots, and one in each other. A worker stops once the balancer has
    disconnected from it."""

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
