"""Requests with a key keep to their worker, and only those of a killed worker move."""

from pathlib import Path

from balancer import Client
from tests.support.clients import asker
from tests.support.cluster import Cluster
from tests.support.waiting import wait_until

KEYS = [f"user-{number}" for number in range(40)]

SLOW_TO_START = """
import time

time.sleep(1)


def keep(request):
    time.sleep(request)
"""
"""So a killed worker is away for long enough to see who answers for it."""


def test_only_the_keys_of_a_killed_worker_move_and_they_come_back(tmp_path: Path) -> None:
    (tmp_path / "sessions.py").write_text(SLOW_TO_START, encoding="utf-8")
    with Cluster("sessions:keep", "-w", "4", cwd=tmp_path) as cluster:
        cluster.wait_for_workers(4)
        with Client(cluster.address) as client:
            before = _answered_by(client)
            assert {sticky for _, sticky in before.values()} == {"hit"}
            assert {worker for worker, _ in before.values()} == {f"keep-{n}" for n in range(1, 5)}
            cluster.kill("keep-2")
            during = _answered_by(client)
            moved = {key for key in KEYS if during[key] != before[key]}
            assert moved == {key for key in KEYS if before[key][0] == "keep-2"}
            assert {during[key][1] for key in moved} == {"moved"}
            assert len({during[key][0] for key in moved}) > 1
            wait_until(lambda: _answered_by(client) == before, 20, "the keys come back")


def _answered_by(client: Client) -> dict[str, tuple[str, str]]:
    replies = {key: client.send(0, key=key) for key in KEYS}
    return {key: (reply.worker, reply.sticky) for key, reply in replies.items()}


def test_a_busy_worker_is_waited_for_and_then_left(tmp_path: Path) -> None:
    (tmp_path / "sessions.py").write_text(SLOW_TO_START, encoding="utf-8")
    with Cluster("sessions:keep", "-w", "2", "--sticky-wait", "1s", cwd=tmp_path) as cluster:
        cluster.wait_for_workers(2)
        with asker(cluster.address) as client:
            for busy_s, expected in ((0.5, "hit"), (3.0, "moved")):
                first, second = client.send(busy_s, key="ann"), client.send(0, key="ann")
                other = client.ask(0)
                assert client.reply(second).fields["sticky"] == expected
                assert other.at < client.reply(second).at
                assert client.reply(first).fields["sticky"] == "hit"
