"""The benchmarks work, with real processes and a handful of requests."""

import json
import os
import signal
from dataclasses import replace

import pytest

from tests.support.measured_processes import PeerFailed
from tests.support.processes import is_alive, process_tree
from tests.support.waiting import wait_until
from tests.tools.benchmarks import clients, one_balancer, report, table
from tests.tools.benchmarks.contestants import CONTESTANTS, Setting
from tests.tools.benchmarks.plans import Plan
from tests.tools.benchmarks.rounds import Scale, Turn, play
from tests.tools.benchmarks.rows.rows_of_echo import OUTSTANDING, ROWS, section_of

ECHO = replace(next(row for row in ROWS if row.name == "echo"), settings=(Setting(workers=1),))
FEW = Scale(requests_max=40)
CHOSEN = ["direct", "loop", "cluster", "client"]


def test_the_echo_row_has_figures_for_every_contestant() -> None:
    results = play(ECHO, CHOSEN, 1, FEW)
    assert results.troubles == []  # each reply was compared with its request, or there would be
    sections = [section_of(outstanding) for outstanding in OUTSTANDING]
    assert list(results.values) == sections
    for section in sections:
        assert list(results.values[section]) == CHOSEN
        for name in CHOSEN:
            assert (results.median(section, name, "req/s") or 0) > 0
            assert (results.median(section, name, "CPU s/1000") or 0) > 0
    lines = list(table.lines(results))
    assert [line.split()[0] for line in lines[3 : 3 + len(CHOSEN)]] == CHOSEN
    words = json.loads(json.dumps(report.to_words(results)))
    assert words["sections"][sections[0]]["cluster"]["req/s"]["cluster/it"] == 1.0


def test_the_echo_row_also_measures_process_pools() -> None:
    results = play(replace(ECHO, contestants=("executor", "pool")), ["executor", "pool"], 1, FEW)
    assert results.troubles == []
    assert list(results.values[section_of(8)]) == ["executor", "pool"]


@pytest.mark.parametrize("contestant", ["direct", "executor", "client"])
def test_a_contestant_that_answers_wrongly_fails_the_run(contestant: str) -> None:
    turn = Turn(contestant, Setting(workers=1, job="builtins:len"), FEW, {})
    with (
        turn.opened() as running,
        pytest.raises(PeerFailed, match=r"requests [1-9]\d* were not answered with"),
    ):
        running.run(turn.plan(Plan(4, 5.0)))


def test_a_failing_contestant_is_named_and_the_others_are_still_measured() -> None:
    row = replace(ECHO, settings=(Setting(workers=1, job="tests.tools.benchmarks.jobs:none"),))
    row = replace(row, measure=lambda turn: ECHO.measure(replace(turn, setting=_good(turn))))
    results = play(row, ["direct", "loop"], 1, FEW)
    assert [trouble.split(",")[0] for trouble in results.troubles] == ["direct"]
    assert list(results.values[section_of(1)]) == ["loop"]


def _good(turn: Turn) -> Setting:
    return turn.setting if turn.contestant == "direct" else Setting(workers=1)


def test_a_contestant_whose_process_has_died_fails_the_run() -> None:
    turn = Turn("executor", Setting(workers=1, job="tests.tools.benchmarks.jobs:work"), Scale(), {})
    with turn.opened() as running:
        plan = Plan(1, 30.0, cpu_s=0.01, warm_up=1)
        running.run(replace(plan, requests_max=1))
        [worker] = process_tree(running.load.pid) - {running.load.pid}
        os.kill(worker, signal.SIGKILL)
        wait_until(lambda: not is_alive(worker))
        with pytest.raises(
            PeerFailed, match=r"1 of its processes ended|not answered with their echo"
        ):
            running.run(replace(plan, warm_up=0))


def test_no_process_outlives_the_measurement_of_its_contestant() -> None:
    before = process_tree(os.getpid())
    with CONTESTANTS["loop"](Setting(workers=2)) as running:
        during = process_tree(os.getpid())
        assert {*running.pids, running.load.pid} <= during - before
    assert process_tree(os.getpid()) - before == set()


def test_each_method_of_our_clients_is_compared_with_a_bare_socket() -> None:
    _, *lines = clients.compare(rounds=2, plan_s=5.0, requests_max=40)
    assert [line.split()[0] for line in lines] == list(clients.METHODS)
    assert all(float(line.split()[4]) > 0 for line in lines)


def test_the_cores_that_a_balancer_feeds_follow_from_its_time_for_a_request() -> None:
    _, _, *lines = one_balancer.measure(workers=2, rounds=1, seconds=0.1)
    rows = [[int(cell.split()[0]) for cell in line.strip("|").split("|")] for line in lines]
    assert [row[0] for row in rows] == [1, 10, 100]
    for call_ms, cost_us, cores, busy in rows:
        assert cores == pytest.approx(1000 * call_ms / cost_us, rel=0.05, abs=1)
        assert busy <= 2
