"""A value outside the type or the range of its option is refused."""

import pytest

from balancer.config.options import Option
from tests.unit.config.configuring import JOB, SETTINGS, refusal


def test_a_refused_duration_names_the_words_that_are_possible_too() -> None:
    assert refusal(sticky_wait="ever").endswith("500ms, 5m or 2h, or 'forever'")
    assert refusal(hedge_after="p99").endswith("500ms, 5m or 2h, or 'p95', or 'off'")


@pytest.mark.parametrize(
    "option",
    [o for o in SETTINGS if o.kind.metavar.split("|")[0] in ("DURATION", "SIZE", "N")],
    ids=lambda option: option.name,
)
def test_numbers_that_cannot_work_are_refused_by_their_name(option: Option) -> None:
    may_be_zero = option.name in ("revive_grace", "drain_timeout", "batch_wait", "sticky_wait")
    for text in ("-1", "", "nan", "9" * 15, "x") + (() if may_be_zero else ("0",)):
        assert refusal(**{option.name: text}).startswith(f"{option.flag}: {text!r} is "), text


@pytest.mark.parametrize("text", ["0", "-1", "4097", "1.5", "two"])
def test_a_senseless_number_of_workers_is_refused(text: str) -> None:
    assert refusal(JOB, workers=text) == (
        f"--workers: {text!r} is out of range; write a whole number from 1 to 4096"
    )


@pytest.mark.parametrize("text", ["20", "-1%", "1001%", "%", "nan", "1.1"])
def test_a_senseless_share_is_refused(text: str) -> None:
    assert "write it like 20% or 0.2" in refusal(retry_budget=text)
