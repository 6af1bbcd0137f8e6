"""The hint of an error is true after any failures of three workers. The quick tier plays two."""

import pytest

from tests.support.core.failure_sequences import MODES
from tests.support.core.true_hints import assert_hints_are_true


@pytest.mark.parametrize("mode", MODES)
def test_the_hint_is_true_after_any_failures_of_three_workers(mode):
    assert_hints_are_true(mode, workers=3)
