"""The interface for starting and stopping workers, which ``WorkerSupervisor`` implements for this
machine and ``DaskProcess`` for Dask.
"""

from typing import Protocol


class WorkerStarter(Protocol):
    """Starts and stops the cluster's workers: on this machine, or on Dask."""

    def scale(self) -> None:
        """Apply the numbers of workers and the ranges of the latest configuration."""

    def on_start_asked(self, slot: str, /) -> None:
        """Handle the balancer's request to start a worker in a spare slot."""

    def on_stop_asked(self, slot: str, /) -> None:
        """Handle the balancer's request to stop an idle worker."""

    def is_spare(self, slot: str, /) -> bool:
        """Return True if this slot of a pool with a range has no worker until one is needed."""

    def is_starting_on_demand(self, slot: str, /) -> bool:
        """Return True if this slot's worker starts because it is needed, not after a failure."""

    def has_stopping_worker(self, slot: str, /) -> bool:
        """Return True if this slot is spare, but its last worker has not ended yet."""
