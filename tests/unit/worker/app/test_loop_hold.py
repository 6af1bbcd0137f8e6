"""An application that writes without letting the event loop run is noticed."""

import asyncio

import pytest

from balancer.worker.app import loop_hold
from balancer.worker.app.loop_hold import HOLD_BYTES_MAX, HOLD_S_MAX, LoopHold


@pytest.mark.parametrize("awaits", [False, True])
@pytest.mark.parametrize(
    ("size_bytes", "step_s"), [(HOLD_BYTES_MAX, 0), (1, 2 * HOLD_S_MAX)], ids=["bytes", "time"]
)
def test_the_limits_count_only_while_the_loop_has_no_turn(monkeypatch, awaits, size_bytes, step_s):
    results = []
    monkeypatch.setattr(loop_hold, "monotonic", lambda: len(results) * step_s)

    async def write_two_parts():
        hold = LoopHold()
        for _ in range(2):
            hold.begin()
            results.append(hold.exceeds_limits_with(size_bytes))
            if awaits:
                await asyncio.sleep(0)

    asyncio.run(write_two_parts())
    assert results == [False, not awaits]
