"""Whom a bench has killed: one in rotation after the other, at fixed times."""

import threading
from time import monotonic
from typing import Any

import pytest

from balancer.cli.bench import worker_killer
from balancer.cli.bench.results import RunStats
from balancer.cli.bench.worker_killer import NO_CLUSTER, NO_PROCESS, WorkerKiller, kill, next_victim
from tests.support.fakes.fake_cluster import FakeCluster
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until


def worker(name: str, state: str = "idle", pid: int | None = 1) -> dict[str, Any]:
    return {"name": name, "state": state, "pid": pid}


def name_of_next(workers: list[dict[str, Any]], last: str) -> str | None:
    victim = next_victim(workers, last)
    return victim["name"] if victim else None


def test_workers_are_killed_in_turn() -> None:
    workers = [worker("a-1"), worker("a-2", "busy"), worker("a-3")]
    turns = ["", "a-1", "a-2", "a-3"]
    assert [name_of_next(workers, last) for last in turns] == ["a-1", "a-2", "a-3", "a-1"]


def test_only_workers_in_rotation_are_killed() -> None:
    out = ("starting", "connecting", "overdue", "ejected", "draining", "drained", "down", "failed")
    workers = [worker(f"a-{state}", state) for state in out]
    assert next_victim(workers, "") is None
    assert name_of_next([*workers, worker("b-1")], "a-starting") == "b-1"


def test_a_worker_without_a_pid_is_not_killed() -> None:
    assert next_victim([worker("by-hand-1", pid=None)], "") is None


def test_a_cluster_without_workers_has_no_victim() -> None:
    assert next_victim([], "a-1") is None
    assert name_of_next([worker("b-1")], "a-9") == "b-1"


@pytest.mark.parametrize(
    ("reply", "error"),
    [
        ({"did": "a-1 (pid 7) is killed", "changed": True}, ""),
        ({"did": "a-1 is down already", "changed": False}, NO_PROCESS),
        ({"error": "there is no worker a-1"}, "there is no worker a-1"),
    ],
)
def test_the_reply_to_a_kill_command_gives_its_error_text(reply, error, monkeypatch):
    monkeypatch.setattr(worker_killer, "ANSWER_TIMEOUT_S", PATIENCE_S)
    with FakeCluster() as cluster:
        cluster.replies["kill"] = reply
        assert kill(cluster.name, "a-1") == error


def test_a_kill_that_fails_is_counted_as_missed_and_none_is_due_at_the_end() -> None:
    stats, started_at = RunStats(duration_s=0.3), monotonic() - 1.0
    killer = WorkerKiller("no-such-cluster", every_s=0.1, duration_s=0.3, started_at=started_at)
    others = set(threading.enumerate())
    killer.start()
    wait_until(lambda: set(threading.enumerate()) <= others, what="the end of its thread")
    killer.stop()
    killer.record_kills(stats)
    assert stats.missed_kills == {NO_CLUSTER: 2}
    assert stats.kills == 0


def test_a_stopped_killer_does_not_wait_for_its_next_time() -> None:
    stats = RunStats(duration_s=2 * NEVER_S)
    killer = WorkerKiller("no-such-cluster", NEVER_S, 2 * NEVER_S, started_at=monotonic())
    killer.start()
    killer.stop()
    killer.record_kills(stats)
    assert stats.missed_kills == {}
