"""The plugin that makes the tests with Hypothesis seeded and quick."""

import hypothesis
import pytest
from hypothesis import strategies

hypothesis.settings.register_profile(
    "seeded",
    derandomize=True,
    database=None,
    deadline=None,
    max_examples=50,
    suppress_health_check=list(hypothesis.HealthCheck),
)
hypothesis.settings.load_profile("seeded")


@pytest.hookimpl(tryfirst=True)  # before conftest.py freezes the objects
def pytest_collection_finish() -> None:
    # At its first test, Hypothesis asks the collector who refers to its random generator, and warns
    # if nobody does. The collector does not search frozen objects, so that test runs before.
    hypothesis.given(strategies.none())(lambda _: None)()
