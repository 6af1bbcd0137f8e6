"""The checkers' books skip what cannot have changed: they must never be out of date for it."""

import pytest

from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.simulator import play


# In the first four somebody's try runs out of time when its request is over: no action tells of it.
@pytest.mark.parametrize("seed", [72, 138, 145, 421, *range(3000, 3006)])
def test_the_cached_view_of_the_queue_equals_a_fresh_one(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    kept: list[dict[int, str]] = []
    anew: list[dict[int, str]] = []
    note_end_of_step = CoreModel.note_end_of_step

    def note_and_compare(model: CoreModel, now: float) -> None:
        note_end_of_step(model, now)
        kept.append(
            {
                request.arrived.request: availability
                for availability, requests in model.waiting.items()
                for request in requests
            }
        )
        model.forget_availabilities()
        anew.append(
            {
                request_id: model.availability(request)
                for request_id, request in model.queued.items()
            }
        )

    monkeypatch.setattr(CoreModel, "note_end_of_step", note_and_compare)
    assert play(seed).error is None
    assert kept == anew
