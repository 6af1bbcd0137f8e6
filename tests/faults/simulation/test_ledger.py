"""The checkers' books skip what cannot have changed: they must never be out of date for it."""

import pytest

from tests.faults.simulation.records.ledger import Ledger
from tests.faults.simulation.simulator import play


# In the first four somebody's try runs out of time when its request is over: no action tells of it.
@pytest.mark.parametrize("seed", [72, 138, 145, 421, *range(3000, 3006)])
def test_the_cached_view_of_the_queue_equals_a_fresh_one(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    kept: list[dict[int, str]] = []
    anew: list[dict[int, str]] = []
    note_end_of_step = Ledger.note_end_of_step

    def note_and_compare(ledger: Ledger, now: float) -> None:
        note_end_of_step(ledger, now)
        kept.append(
            {
                case.arrived.request: prospect
                for prospect, cases in ledger.waiting.items()
                for case in cases
            }
        )
        ledger.forget_prospects()
        anew.append({request: ledger.prospect(case) for request, case in ledger.queued.items()})

    monkeypatch.setattr(Ledger, "note_end_of_step", note_and_compare)
    assert play(seed).error is None
    assert kept == anew
