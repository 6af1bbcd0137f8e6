"""Versions of one function keep the parameters that all have and convert alike."""

import pytest

from balancer.web.gateway.arguments.common_signature import common_signature
from tests.support.web.direct_requests import returning_arguments

STABLE = "code: int, public: bool, copies: int = 1"


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("canary", "expected", "has_copies", "doubt"),
    [
        ("code: int, public: bool, copies: int = 2", [7, False], True, ""),
        (f"{STABLE}, language='en'", [7, False], True, "differ in the parameters language,"),
        ("code: int, public: bool", [7, False], False, "differ in the parameters copies,"),
        ("code: int, public: str, copies: int = 1", [7, "false"], True, "parameters public,"),
        ("code: str, public: bool, copies: int = 1", ["007", "false"], False, "different signa"),
        ("code: int, owner: str", ["007", "false"], False, "different signatures"),
    ],
)
def test_the_stable_version_gets_what_is_right_for_both(canary, expected, has_copies, doubt, order):
    stable = returning_arguments(STABLE)
    both = [stable.signature, returning_arguments(canary).signature]
    stable.signature = common_signature(both[::order])
    fields = [("code", "007"), ("public", "false")]
    assert stable.multipart(fields) == repr([*expected, 1])
    assert stable.multipart(fields, "copies=5").startswith(
        repr([*expected, 5]) if has_copies else "400: the query cannot set 'copies'"
    )
    assert stable.multipart(fields, "language=de").startswith("400: the query cannot set")
    assert doubt in stable.signature.doubt
    assert bool(doubt) == bool(stable.signature.doubt)


@pytest.mark.parametrize("canary", ["event", "other", "event, more=0"])
def test_stray_fields_are_allowed_only_if_each_version_allows_them(canary):
    hook = returning_arguments("event", "unpack=False")
    own = hook.signature
    for options, start in ("unpack=False", "[1]"), ("", "400"):
        hook.signature = common_signature([own, returning_arguments(canary, options).signature])
        assert hook.json(1, "token=a").startswith(start)
