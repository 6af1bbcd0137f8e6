"""``register_type`` refuses what cannot work."""

import pytest

from balancer import register_type
from tests.unit.values.sending import Unregistered


def test_a_registration_that_cannot_work_is_refused():
    with pytest.raises(TypeError, match="pass both functions"):
        register_type(range)
    with pytest.raises(ValueError, match="pass another name"):
        register_type(Unregistered, name="Box")
