"""A script for the fake balancer that answers out of order."""

import random

from tests.support.fakes.fake_balancer import Answer, Asked, Later, answered


def shuffled(asked: Asked) -> Answer:
    """Answers that overtake each other."""
    return Later(random.uniform(0.0, 0.02), answered(asked.payload))
