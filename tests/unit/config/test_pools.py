"""The pools of a configuration: their names, workers, slots and endpoints."""

from pathlib import Path

from balancer.config.pools import PoolConfig
from tests.unit.config.configuring import JOB, POOLS, configure, from_file, refusal


def test_pools_of_a_file_have_their_own_workers_names_and_endpoints(tmp_path: Path) -> None:
    assert from_file(tmp_path, POOLS).pools == (
        PoolConfig(name="resize", handler="jobs:resize", workers=5, overflow="cropping"),
        PoolConfig(name="cropping", handler="jobs:crop", workers=2),
        PoolConfig(
            name="elsewhere",
            handler=None,
            endpoints=("tcp://127.0.0.1:7001", "ipc:///tmp/worker"),
            probe=True,
        ),
    )


def test_slots_are_numbered_from_one(tmp_path: Path) -> None:
    assert [pool.slots for pool in from_file(tmp_path, POOLS).pools] == [
        ("resize-1", "resize-2", "resize-3", "resize-4", "resize-5"),
        ("cropping-1", "cropping-2"),
        ("elsewhere-1", "elsewhere-2"),
    ]


def test_workers_on_the_command_line_apply_to_each_pool_of_the_file(tmp_path: Path) -> None:
    assert [pool.workers for pool in from_file(tmp_path, POOLS, workers="7").pools] == [7, 7, 0]


def test_pools_of_equal_attributes_get_names_of_their_own() -> None:
    pools = configure("a:run", "b:run", "c:Model.run", f"d:{'x' * 99}").pools
    assert [pool.name for pool in pools] == ["run", "run_2", "run_3", "x" * 27]


def test_too_many_workers_in_all_are_refused() -> None:
    assert "8192 workers are too many" in refusal(JOB, "jobs:crop", workers="4096")
