"""Play enough seeds of the simulation that every fault and every outcome occurs."""

import os
import subprocess
import sys

import pytest

from balancer.protocol.vocabulary import Reason
from tests.faults.simulation import campaign
from tests.faults.simulation.__main__ import main
from tests.faults.simulation.simulator import Result, play
from tests.faults.simulation.situations.situations import names
from tests.faults.simulation.worlds import worlds
from tests.faults.simulation.worlds.scenario import Behaviour, Fault
from tests.support.processes import PROJECT

SEEDS = 120


@pytest.fixture(scope="module")
def results() -> list[Result]:
    return [play(seed) for seed in range(SEEDS)]


def test_no_promise_is_broken(results: list[Result]) -> None:
    broken = {seed: str(r.error) for seed, r in enumerate(results) if r.error is not None}
    assert not broken, f"replay with: python -m tests.faults.simulation --seed {min(broken)}"


@pytest.mark.parametrize("seed", [3841, 4857, 6398, 8748, 19289])
def test_a_seed_that_has_found_a_bug_breaks_no_promise(seed):
    """The gate plays only the first 1,000 seeds, so add each later one that finds a bug."""
    assert worlds.play(seed).error is None


def test_every_fault_and_every_outcome_occurs(results: list[Result]) -> None:
    faults = {fault for result in results for fault in result.faults}
    outcomes = {outcome for result in results for outcome in result.outcomes}
    assert faults >= {*Fault, *Behaviour} - {Behaviour.QUICK}
    assert outcomes == {"answer", "forget", *Reason} - {Reason.STREAM_OVER}


def test_most_rare_situations_are_reached_by_few_seeds(results: list[Result]) -> None:
    reached = set().union(*(result.situations for result in results))
    assert reached <= set(names())
    assert len(list(names())) == len(set(names())) >= 80
    assert len(reached) >= 65


def test_the_command_adds_up_the_seeds_of_all_cores(monkeypatch, capsys):
    monkeypatch.setattr(campaign, "BATCH", 2)
    assert main(["--seeds", "5", "--cores", "2"]) == 0
    output = capsys.readouterr().out
    assert output.startswith("5 seeds in ")
    assert f" {sum(len(worlds.play(seed).trace) for seed in range(5))} steps" in output
    assert "no promise broken\nnever reached: " in output


def test_the_same_seed_gives_the_same_trace_whatever_the_hashes(results) -> None:
    script = (
        "from tests.faults.simulation.simulator import play\n"
        "print(*(play(seed).digest() for seed in range(10)))"
    )
    digests = [" ".join(result.digest() for result in results[:10])]
    for hash_seed in ("1", "2"):
        command, env = [sys.executable, "-c", script], os.environ | {"PYTHONHASHSEED": hash_seed}
        digests.append(subprocess.check_output(command, cwd=PROJECT, env=env, text=True).strip())
    assert len(set(digests)) == 1
