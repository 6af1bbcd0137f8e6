"""The model caches the availabilities of queued requests. That cache must never be out of date."""

import pytest

from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.simulator import play


# In the first four seeds, an attempt times out after its request has ended. No action shows that.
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
