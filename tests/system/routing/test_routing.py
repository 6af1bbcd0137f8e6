"""Routes, weights and keys together: images and texts by route, 3 : 1 between two versions."""

from collections import Counter
from pathlib import Path

from balancer import Client
from tests.support.cluster import LaunchedCluster
from tests.support.waiting import wait_until

SHOP = """
import os
import time

while not os.path.exists("may-start"):
    time.sleep(0.01)


def answer(request):
    return request
"""
"""Its workers start only while the file exists, so that a killed one stays away for as long as the
test asks the others."""

CONFIG = """
[[pool]]
name = "images"
handler = "shop:answer"
routes = ["img/*"]
workers = 1

[[pool]]
name = "old"
handler = "shop:answer"
weight = 3
workers = 2

[[pool]]
name = "new"
handler = "shop:answer"
weight = 1
workers = 1
"""

KEYS = [f"user-{number}" for number in range(100)]


def test_routes_weights_and_session_keys_work_together(
    tmp_path: Path,
) -> None:
    (tmp_path / "shop.py").write_text(SHOP, encoding="utf-8")
    (tmp_path / "shop.toml").write_text(CONFIG, encoding="utf-8")
    may_start = tmp_path / "may-start"
    may_start.touch()
    with (
        LaunchedCluster("--config", "shop.toml", cwd=tmp_path) as cluster,
        Client(cluster.address) as client,
    ):
        cluster.wait_for_workers(4)
        images = Counter(_pool(client.send(n, route="img/a").worker) for n in range(40))
        texts = Counter(_pool(client.send(n).worker) for n in range(400))
        assert images == {"images": 40}
        assert texts == {"old": 300, "new": 100}

        before = _workers_of_keys(client)
        assert {_pool(worker) for worker in before.values()} == {"old", "new"}
        may_start.unlink()
        cluster.kill("old-1")
        moved = {key for key, worker in _workers_of_keys(client).items() if worker != before[key]}
        assert moved == {key for key, worker in before.items() if worker == "old-1"}
        may_start.touch()
        wait_until(lambda: _workers_of_keys(client) == before, what="the keys come back")


def _workers_of_keys(client: Client) -> dict[str, str]:
    return {key: client.send(0, key=key).worker for key in KEYS}


def _pool(worker: str) -> str:
    return worker.rpartition("-")[0]
