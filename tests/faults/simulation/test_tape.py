"""A tape replays its world, can be written as text and read back, and shrinks to a few steps."""

from random import Random

import pytest

from balancer.router.core.actions import Action, Answer
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import Event
from tests.faults.simulation.report import kind_of, shortest, tell
from tests.faults.simulation.shrinking import Shrinker
from tests.faults.simulation.simulator import play, replay
from tests.faults.simulation.tape import Recording, Tape, from_text, to_text


class ForgetsAnswersOfSecondAttempts(Dispatcher):
    """Breaks P1, but only for a request whose first attempt has failed."""

    def step(self, event: Event, now: float) -> list[Action]:
        actions = super().step(event, now)
        return [a for a in actions if not (isinstance(a, Answer) and a.attempts > 1)]


@pytest.mark.gate_takes_every(3)
@pytest.mark.parametrize("seed", range(4))
def test_a_recorded_tape_replays_with_the_same_trace(seed: int) -> None:
    result = play(seed)
    again = replay(from_text(to_text(result.recording)))
    assert again.digest() == result.digest()
    assert again.recording == result.recording


def test_an_empty_tape_is_the_simplest_world() -> None:
    result = replay({})
    assert result.error is None
    assert not result.faults.total()
    assert result.outcomes == {"answer": 5}  # one request and four probes


def test_a_track_takes_what_it_is_given_within_bounds_and_then_zeros() -> None:
    tape = Tape({"a": [9, 1, 7]})
    track = tape.track("a")
    assert (track.below(3), track.chance(0.0), track.choice("xyz"), track.between(4, 6)) == (
        2,
        False,
        "z",
        4,
    )
    assert tape.taken() == {"a": [2, 0, 2]}


def test_one_round_of_a_track_can_be_removed_without_changing_the_others() -> None:
    drawn = Tape(dice=Random(2))
    values = [drawn.track("a").below(100) for _ in drawn.track("a").repeat(0, 9)]
    (recording,) = drawn.taken().values()
    assert len(values) > 2
    track = Tape({"a": recording[:2] + recording[4:]}).track("a")
    assert [track.below(100) for _ in track.repeat(0, 9)] == [values[0], *values[2:]]


@pytest.mark.parametrize("text", ["a", "a:1.x", "a:1/a:2", "a b:1", ":1"])
def test_an_invalid_tape_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"tape|invalid literal"):
        from_text(text)


def test_the_shrinker_leaves_out_and_lowers_what_does_not_matter() -> None:
    def fails(recording: Recording) -> tuple[tuple[int, ...], Recording] | None:
        return (
            ((0,), recording) if sum(value >= 5 for value in recording.get("a", ())) > 1 else None
        )

    start = {"a": [3, 9, 0, 8, 1, 77], "b": [1, 2, 3]}
    shrinker = Shrinker((0,), start, fails)
    assert shrinker.run() == {"a": [5, 5]}
    assert shrinker.runs < 200


def test_a_finding_shrinks_to_a_short_story() -> None:
    core = ForgetsAnswersOfSecondAttempts
    findings = (result for result in (play(seed, core) for seed in range(20)) if result.error)
    found = min(findings, key=lambda result: result.requests)
    short = shortest(found, core)
    assert kind_of(short.error) == kind_of(found.error) == "P1 one answer"
    assert short.requests <= 2
    assert short.faults.total() <= 2
    *_, verdict, command = tell(short)
    assert verdict.startswith("Violation: P1 one answer: ")
    tape = command.removeprefix("replay it with: python -m tests.faults.simulation --tape ").strip(
        "'"
    )
    assert replay(from_text(tape), core).digest() == short.digest()
