"""Versions of one function keep the parameters that all have and convert alike."""

import pytest

from balancer.web.gateway.arguments.common_signature import common_signature
from tests.support.web.direct_requests import returning_arguments

STABLE = "code: int, public: bool, copies: int = 1"


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("canary", "expected", "doubt"),
    [
        ("code: int, public: bool, copies: int = 2", [7, False, 5], ""),
        (f"{STABLE}, language='en'", [7, False, 5], "differ in the parameters language,"),
        ("code: int, public: bool", [7, False, 1], "differ in the parameters copies,"),
        (
            "code: int, public: str, copies: int = 1",
            [7, "false", 5],
            "differ in the parameters public,",
        ),
        ("code: str, public: bool, copies: int = 1", ["007", "false", 1], "different signatures"),
        ("code: int, owner: str", ["007", "false", 1], "different signatures"),
    ],
)
def test_the_stable_version_gets_what_is_right_for_both(canary, expected, doubt, order):
    stable = returning_arguments(STABLE)
    both = [stable.signature, returning_arguments(canary).signature]
    stable.signature = common_signature(both[::order])
    fields = [("code", "007"), ("public", "false")]
    assert stable.multipart(fields, "copies=5&language=de") == repr(expected)
    assert doubt in stable.signature.doubt
    assert bool(doubt) == bool(stable.signature.doubt)
