"""When a dead process is started again, and which of its failed starts are logged."""

import pytest

from balancer.system.process import restart_policy
from balancer.system.process.restart_policy import (
    DELAY_MAX_S,
    FAILED_STARTS_MAX,
    FIRST_DELAY_S,
    READY_LONG_ENOUGH_S,
    RestartPolicy,
)

NOW = 1_000.0
LONG = READY_LONG_ENOUGH_S
SHORT = READY_LONG_ENOUGH_S - 0.001


@pytest.fixture(autouse=True)
def without_jitter(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restart_policy, "JITTER", 0.0)


def died(
    policy: RestartPolicy,
    ready_for_s: float | None,
    *,
    at: float = NOW,
    held_request: bool = False,
) -> float:
    return policy.delay_s(at, ready_for_s=ready_for_s, held_request=held_request)


@pytest.mark.parametrize(
    ("ready_for_s", "held_request", "delay_s"),
    [
        (LONG, False, 0.0),
        (3600.0, False, 0.0),
        (0.0, True, 0.0),
        (SHORT, True, 0.0),
        (SHORT, False, FIRST_DELAY_S),
        (0.0, False, FIRST_DELAY_S),
        (None, False, FIRST_DELAY_S),
    ],
)
def test_the_first_restart_is_immediate_after_a_long_life_or_a_held_request(
    ready_for_s: float | None, held_request: bool, delay_s: float
) -> None:
    """At once where the process has proved itself, or where its request is to blame."""
    assert died(RestartPolicy(), ready_for_s, held_request=held_request) == delay_s


def test_quick_deaths_double_the_delay_up_to_a_cap() -> None:
    policy = RestartPolicy()
    delays_s = [died(policy, SHORT) for _ in range(20)]
    assert delays_s[:4] == pytest.approx([0.1, 0.2, 0.4, 0.8])
    assert delays_s[-1] == DELAY_MAX_S
    assert sorted(delays_s) == delays_s


def test_a_long_life_resets_the_backoff() -> None:
    policy = RestartPolicy()
    for _ in range(5):
        died(policy, SHORT)
    assert died(policy, LONG) == 0.0
    assert died(policy, SHORT) == FIRST_DELAY_S


def test_requests_that_kill_do_not_slow_the_slot_down() -> None:
    policy = RestartPolicy()
    assert [died(policy, 0.01, held_request=True) for _ in range(50)] == [0.0] * 50


def test_jitter_spreads_the_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.undo()
    delays_s = [died(RestartPolicy(), SHORT) for _ in range(1000)]
    assert 0.8 * FIRST_DELAY_S <= min(delays_s) < 0.85 * FIRST_DELAY_S
    assert 1.15 * FIRST_DELAY_S < max(delays_s) <= 1.2 * FIRST_DELAY_S


def test_the_longest_delay_can_be_lowered() -> None:
    policy = RestartPolicy(delay_max_s=0.3)
    assert [died(policy, SHORT) for _ in range(4)] == pytest.approx([0.1, 0.2, 0.3, 0.3])


@pytest.mark.parametrize("start_s", [0.1, 3600.0])
def test_failed_starts_in_a_row_count_however_slow_they_are(start_s: float) -> None:
    policy = RestartPolicy()
    for number in range(FAILED_STARTS_MAX):
        assert not policy.is_failing
        died(policy, None, at=NOW + number * start_s)
    assert policy.is_failing
    died(policy, SHORT)
    assert not policy.is_failing


def test_there_is_a_next_start_after_any_number_of_failed_ones() -> None:
    policy = RestartPolicy()
    assert [died(policy, None) for _ in range(2000)][-1] == DELAY_MAX_S


def test_the_log_has_the_first_failed_starts_and_then_one_a_minute() -> None:
    policy, logged = RestartPolicy(), []
    for second in range(150):
        died(policy, None, at=NOW + second)
        logged += [second] * policy.must_log
    assert logged == [0, 1, 2, 3, 4, 64, 124]
    assert "150 failed starts in a row" in policy.log_note
    died(policy, LONG, at=NOW + 150)
    assert (policy.must_log, policy.log_note) == (True, "")
