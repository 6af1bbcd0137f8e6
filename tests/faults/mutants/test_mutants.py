"""A planted bug is caught, and nothing else counts as a catch. Only the command plants all bugs."""

from dataclasses import replace

import pytest

from tests.faults.mutants.__main__ import main
from tests.faults.mutants.planting import Catch, NoVerdict, hunt, planted
from tests.faults.mutants.table import Mutant
from tests.faults.simulation import watchdog
from tests.faults.simulation.simulator import play

NOTHING = Mutant("nothing", "requests/containment.py", "\nSHARE = 3\n", "\nSHARE = 2 + 1\n")


def in_each_expiry(statement):
    old = "        while (event := timers.pop_due(due_by))"
    return Mutant(statement, "dispatcher.py", old, f"        {statement}\n{old}")


def test_the_command_catches_a_mutant(capsys):
    assert main(["--only", "a once request is sent again after a death"]) == 0
    assert "1 of 1 caught" in capsys.readouterr().out


def test_the_command_fails_if_it_plants_nothing():
    assert main(["--only", "no such name"]) == 1


@pytest.mark.parametrize("needs_lanes", [False, True])
def test_a_change_that_changes_nothing_survives(needs_lanes):
    assert hunt(replace(NOTHING, needs_lanes=needs_lanes), seeds=3) == Catch(None, 3)


def test_the_copy_of_the_core_plays_like_the_core():
    core = planted(NOTHING)
    for seed in range(5):
        assert play(seed, core).digest() == play(seed).digest()


def test_an_endless_loop_is_caught_by_its_rounds():
    assert hunt(in_each_expiry("while True: pass"), seeds=1) == Catch("endless loop", 0)


@pytest.mark.parametrize("statement", ["for _ in iter(int, 1): pass", "raise MemoryError"])
def test_a_mutant_is_not_caught_by_running_out_of_time_or_memory(statement, monkeypatch):
    monkeypatch.setattr(watchdog, "STEP_CPU_S_MAX", 0.05)
    with pytest.raises(NoVerdict, match="seed 0"):
        hunt(in_each_expiry(statement), seeds=1)
