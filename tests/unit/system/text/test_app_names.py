"""The name of a web application is split from the arguments of its factory."""

import pytest

from balancer.system.text.app_names import split_app


@pytest.mark.parametrize(
    ("spec", "call"),
    [
        ("main:app", None),
        ("main:app()", ((), {})),
        ("main:app ('live', ports=[1, 2])", (("live",), {"ports": [1, 2]})),
    ],
)
def test_a_name_is_split_from_its_literal_arguments(spec, call):
    assert split_app(spec) == ("main:app", call)


@pytest.mark.parametrize("call", ["(secret)", "('secret'", "('secret')()", "(**{'secret': 1})"])
def test_anything_but_one_call_with_literals_is_refused_and_not_shown(call):
    with pytest.raises(ValueError, match="must be Python literals") as refused:
        split_app(f"main:app{call}")
    assert "secret" not in str(refused.value)
