"""Steps and replays limit the length of a simulation, and a run that plays too few seeds fails."""

import signal
from functools import partial

import pytest

from balancer.router.core.dispatcher import Dispatcher
from tests.faults.simulation import __main__ as command
from tests.faults.simulation import campaign, simulator, watchdog
from tests.faults.simulation.campaign import Tally, play_batch
from tests.faults.simulation.shrinking import Shrinker
from tests.faults.simulation.simulator import play, replay


class Slow(Dispatcher):
    """A core in each of whose steps the watchdog's timer fires once."""

    def step(self, event, now):
        signal.raise_signal(signal.SIGVTALRM)
        return super().step(event, now)


class Endless(Dispatcher):
    def step(self, event, now):
        while True:
            pass


def test_a_world_that_needs_too_many_steps_fails(monkeypatch):
    monkeypatch.setattr(simulator, "STEPS_MAX", len(replay({}).trace) // 2)
    assert "has not come to rest" in str(replay({}).error)


def test_a_seed_may_take_any_time_while_its_steps_end():
    result = replay({}, Slow)
    assert result.error is None
    assert result.digest() == replay({}).digest()


def test_a_step_that_does_not_end_fails_the_run_and_names_its_seed(monkeypatch, capsys):
    monkeypatch.setattr(watchdog, "STEP_CPU_S_MAX", 0.01)
    monkeypatch.setattr(campaign, "play", partial(play, core=Endless))
    assert command.judge(play_batch(range(7, 9)), 2) == 1
    assert "FAILED: seed 7: step " in capsys.readouterr().out


def test_a_failure_that_does_not_replay_fails_the_run(capsys):
    assert command.judge(Tally(seeds=1, failures={0: "by chance"}), 1) == 1
    assert "seed 0 does not replay" in capsys.readouterr().out


@pytest.mark.parametrize("words", [["--seeds", "3", "--minutes", "0"], ["--seeds", "0"]])
def test_a_run_that_plays_too_few_seeds_fails(words, capsys):
    assert command.main(words) == 1
    assert f"only 0 of {words[1]} seeds" in capsys.readouterr().out


def test_shrinking_ends_after_so_many_replays():
    replays = []
    Shrinker((0,), {"a": [*range(100)]}, replays.append, runs_max=7).run()
    assert len(replays) == 7
