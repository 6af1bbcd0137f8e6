"""The blocks of shared memory that a worker owns end with it, and all others stay."""

import os
import sys
from pathlib import Path

import pytest

from balancer import Cluster
from tests.support.containment.clusters import local
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /dev/shm")

BLOCKS = Path("/dev/shm")


@pytest.fixture
def stem():
    yield (stem := f"test-{os.urandom(6).hex()}-")
    for block in BLOCKS.glob(f"{stem}*"):
        block.unlink()


@pytest.mark.parametrize(("end", "options"), [("crash", []), ("hang", ["--preload"])])
def test_only_the_blocks_that_a_dead_worker_has_created_and_holds_are_freed(
    stem, tmp_path, end, options
):
    handler = "tests.system.bad_code.block_jobs:Jobs"
    with local(handler, *options, env={"TMPDIR": str(tmp_path)}) as site:
        (BLOCKS / f"{stem}open").write_text("the caller's")
        for route in ("open", "hand_over", "keep", "keep_untracked"):
            site.client.call(stem + route, route=route)
        site.client.call(f"{stem}reused", route="keep")
        (BLOCKS / f"{stem}reused").unlink()
        (BLOCKS / f"{stem}reused").write_text("the caller's")
        call = site.client.submit(stem + end, route=end, once=True)
        if end == "hang":
            wait_until(lambda: [*tmp_path.glob(f"*{stem}hang")], what="the block's note")
            call.cancel()
        else:
            assert call.exception() is not None
        # Only the replacement can answer, and it starts after the cleanup.
        site.client.call(f"{stem}later", route="hand_over")
        left = {block.name.removeprefix(stem) for block in BLOCKS.glob(f"{stem}*")}
        assert left == {"open", "hand_over", "keep_untracked", "reused", "later"}
        assert not [*tmp_path.glob(f"*{stem}*")]


def test_an_orderly_stop_frees_the_blocks_that_the_worker_has_not_closed(stem):
    with Cluster("tests.system.bad_code.block_jobs:Jobs", workers=1) as cluster:
        for route in ("hand_over", "keep", "drop"):
            cluster.call(stem + route, route=route)
        assert len([*BLOCKS.glob(f"{stem}*")]) == 3
    assert [block.name for block in BLOCKS.glob(f"{stem}*")] == [f"{stem}hand_over"]
