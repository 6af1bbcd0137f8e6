"""A wrong assumption about Python's private parts raises ``UnsupportedPython``."""

import pytest

from balancer.system.process.supported_python import UnsupportedPython, assumption, private


def test_only_a_false_check_names_the_difference():
    with assumption("locks differ") as check:
        check(True)
    with pytest.raises(UnsupportedPython, match="locks"), assumption("locks differ") as check:
        check(False)


@pytest.mark.parametrize(
    ("error", "raised"),
    [(AttributeError, UnsupportedPython), (TypeError, UnsupportedPython), (OSError, OSError)],
)
def test_only_the_errors_of_a_changed_interface_are_converted(error, raised):
    with pytest.raises(raised), assumption("locks differ"):
        raise error


def test_a_private_attribute_is_returned_or_named_as_missing():
    assert private(3, "real") == 3
    with pytest.raises(UnsupportedPython, match="_gone"):
        private(3, "_gone")
