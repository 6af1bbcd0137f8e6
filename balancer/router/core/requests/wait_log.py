"""Record what a request has waited for and how long, so that its error can name the true cause."""

from enum import StrEnum
from itertools import pairwise


class WaitCause(StrEnum):
    """Why a request has no worker."""

    BUSY_WORKERS = "busy workers"
    """The workers that may get it are busy with other requests."""
    NO_WORKER_UP = "no worker up"
    """The workers that may get it are all starting or down."""
    RETRY_DELAY = "retry delay"
    """Its handler has raised ``Retry``, and the delay is not over."""
    SUSPECTED = "suspected"
    """It may harm a worker, and so waits until its pool can spare one (``containment.py``)."""
    RUN_ENDING = "run ending"
    """An earlier run of it has not ended. That run is being killed or cancelled, or its answer was
    lost before the client has sent the request again."""


WaitLog = tuple[tuple[float, WaitCause | None], ...]
"""Each instant at which a request's reason to wait has changed, with the new reason. None means
that a worker runs it from then on."""


def time_waited_s(log: WaitLog, cause: WaitCause, since: float, now: float) -> float:
    """Return how long a request has waited for this reason between ``since`` and ``now``."""
    return sum(
        max(0.0, ended_at - max(began_at, since))
        for (began_at, its_cause), (ended_at, _) in pairwise((*log, (now, None)))
        if its_cause is cause
    )
