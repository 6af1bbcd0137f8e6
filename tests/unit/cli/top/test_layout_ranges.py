"""What ``top`` shows of a pool with a range of workers."""

import pytest

from balancer.cli.top.header import processes
from balancer.cli.top.styled_text import WARNING
from tests.support.fakes.fake_cluster import (
    STARTS_ON_DEMAND,
    STOPS,
    status_with_range,
    worker,
)
from tests.support.top.screen import NOW, model_of, shown


@pytest.mark.parametrize(
    ("workers", "text", "has_warning"),
    [
        ([], "workers start on demand   pool a 0 of 0..3", False),
        ([STARTS_ON_DEMAND, STOPS], "pool a 1 of 0..4", False),
        ([worker("a-1", "down")], "pool a 1 of 0..4", True),
    ],
)
def test_top_shows_the_range_and_warns_only_of_trouble(workers, text, has_warning):
    model = model_of()
    model.on_message(NOW, status_with_range(*workers, spare=3))
    assert text in shown(model)
    styles = [span.style for line in processes(model, 80) for span in line.spans]
    assert (WARNING in styles) == has_warning


def test_a_command_in_top_goes_to_the_chosen_worker_although_it_has_stopped_since():
    model = model_of(worker("a-1"), worker("a-2"))
    model.on_key(NOW, "down")
    model.on_key(NOW, "x")
    model.on_message(NOW, status_with_range(worker("a-1"), spare=1))
    assert model.on_key(NOW, "y").worker == "a-2"
