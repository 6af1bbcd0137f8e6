"""Each healthy item of a batch is answered. It runs again only if its worker was lost. With
``once`` it never runs again, and fails only if its worker was lost.

The check knows only what a user knows: the outcomes, the handler's own journal, and the faults.
"""

import tempfile
from collections import defaultdict
from pathlib import Path

from balancer import ClusterError
from tests.system.guarantees.items.batch import Batch


def check_promise(row):
    # The path of pytest's own folder may be too long for a socket.
    with tempfile.TemporaryDirectory() as folder, Batch(Path(folder), row) as batch:
        row.event(batch)
        numbers = defaultdict(list)
        for item, outcome in zip(batch.items, batch.finish(), strict=True):
            if item["harm"]:
                assert isinstance(outcome, ClusterError), f"the harmful item got {outcome!r}"
            elif violation := _violation(batch, item["number"], outcome):
                numbers[violation].append(item["number"])
        assert not numbers, f"of {len(batch.items)} items: {dict(numbers)}"


def _violation(batch, number, outcome):
    """Return how the promise was broken for a healthy item, or None."""
    workers, lost = batch.pids("began", number), batch.lost_workers()
    if batch.row.once and len(workers) > 1:
        return "ran again in spite of once"
    if not lost.issuperset(workers[:-1]):
        return "ran again although its worker was not lost"
    if isinstance(outcome, ClusterError):
        may_fail = batch.row.once and lost.intersection(workers)
        return None if may_fail else f"failed as {outcome.reason} after {len(workers)} runs"
    return None if outcome == f"result {number}" else f"got {outcome!r}"
