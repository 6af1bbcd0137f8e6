"""The comparison without HAProxy and NGINX: its counting and its table."""

import io
import json
import math
import os
import signal
from pathlib import Path

import pytest

from tests.tools.comparison import functions, programs, table
from tests.tools.comparison.configurations import STICK_TABLE, haproxy, nginx
from tests.tools.comparison.counting import Answer, percent_moved, percent_returned
from tests.tools.comparison.runs import Figures, Load
from tests.tools.comparison.schedule import RATE_PER_S, plan
from tests.tools.comparison.wsgi import application


def answer(at: float, pid: int, slot: str, key: str = "ann", error: str = "") -> Answer:
    return Answer(key, at, at + 0.01, pid, slot, error=error)


def test_a_key_moves_if_its_process_was_alive() -> None:
    answers = [answer(1, 11, "a"), answer(2, 22, "b"), answer(3, 22, "b"), answer(4, 11, "a")]
    assert percent_moved(answers, {}) == pytest.approx(200 / 3)


def test_a_key_whose_process_died_has_to_move() -> None:
    answers = [answer(1, 11, "a"), answer(2, 22, "b"), answer(3, 22, "b")]
    assert percent_moved(answers, {11: 2.005}) == 0.0


def test_other_keys_errors_and_requests_without_a_key_do_not_count_as_moves() -> None:
    answers = [answer(1, 11, "a"), answer(2, 22, "b", "bob"), answer(3, 0, "", error="502")]
    answers += [answer(4, 33, "c", key=""), answer(5, 11, "a")]
    assert percent_moved(answers, {}) == 0.0


def test_a_key_is_back_if_the_successor_of_its_process_answers() -> None:
    start = [answer(1, 11, "a"), answer(2, 22, "b")]
    assert percent_returned([*start, answer(4, 12, "a")], {11: 1.5}) == 100.0
    assert percent_returned([*start, answer(4, 22, "b")], {11: 1.5}) == 0.0


def test_a_second_death_in_the_same_slot_leaves_open_whether_a_key_came_back() -> None:
    answers = [answer(1, 11, "a"), answer(2, 12, "a"), answer(4, 22, "b"), answer(6, 13, "a")]
    assert percent_returned(answers, {11: 1.5, 12: 3.0}) == 100.0


def test_every_cluster_gets_the_same_requests(tmp_path: Path) -> None:
    calm, killing = plan(3, seed=1), plan(3, seed=1, kill_folder=tmp_path)
    assert [(r.path, r.key) for r in calm] == [(r.path, r.key) for r in killing]
    assert len(calm) == 3 * RATE_PER_S
    assert [len([r for r in requests if r.kill_file]) for requests in (calm, killing)] == [0, 3]
    assert all((r.key is None) == r.path.startswith("images/") for r in calm)


def test_a_request_kills_only_its_first_worker(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    signals: list[tuple[int, int]] = []
    monkeypatch.setattr(os, "kill", lambda *arguments: signals.append(arguments))
    for _ in range(2):
        functions.text({"kill": str(tmp_path / "1")})
    assert signals == [(os.getpid(), signal.SIGKILL)]


def test_a_function_behind_http_names_its_slot() -> None:
    environ = {"wsgi.input": io.BytesIO(b"{}"), "CONTENT_LENGTH": "2"}
    [body] = application("old", "old-1")(environ, lambda *_: None)
    assert json.loads(body) == {"pid": os.getpid(), "function": "old", "slot": "old-1"}


def test_each_proxy_knows_every_worker(tmp_path: Path) -> None:
    for text in (haproxy(tmp_path, 80, STICK_TABLE), nginx(tmp_path, 80)):
        assert text.count(".sock weight") == 8


def test_missing_programs_are_named_with_their_install_command(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(programs, "_find", lambda name: None)
    monkeypatch.setattr(programs, "find_spec", lambda name: None)
    assert programs.missing().startswith("apt install haproxy nginx && ")
    assert programs.missing().endswith("pip install -e '.[bench]'")


def test_the_table_adds_what_was_lost_and_shows_medians() -> None:
    rounds = [
        Figures(Load(1000, lost, 5, 9, 0.5), Load(1000, 0, 5, p99, 1), 5, 2, back, 25)
        for lost, p99, back in [(0, 10, math.nan), (1, 90, 100), (0, 20, 80)]
    ]
    *_, row = table.lines({"this project": rounds})
    assert row.startswith("| this project | 1 of 6,000 | 2.0 % | 90 % | 5.0 ms | 9.0 ms | 20.0 ms")
