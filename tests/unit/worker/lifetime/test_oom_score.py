"""The value by which Linux kills a worker first, and the memory that it is a share of."""

import psutil
import pytest

from balancer.worker.lifetime.oom_score import raised_score, usable_memory_bytes

MIB = 1024 * 1024
V1 = "4:memory:/pod/one\n1:cpu:/\n0::/", "3 2 0:9 / /cg rw - cgroup cgroup rw,memory"
V2 = "0::/pod/one", "3 2 0:9 / /cg rw - cgroup2 cgroup2 rw"


@pytest.mark.parametrize(
    ("inherited", "memory_mib", "expected"),
    [
        (0, 480, 534),
        (0, 16_000, 16),
        (0, 2_000_000, 1),
        (0, 128, 1000),
        (900, 480, 1000),
        (-997, 512, -497),
        (-1000, 512, -1000),
    ],
)
def test_the_score_rises_by_the_share_of_256_mib(inherited, memory_mib, expected):
    assert raised_score(inherited, memory_mib * MIB) == expected


@pytest.mark.parametrize(
    ("version", "files", "expected"),
    [
        (V2, {"cg/pod/memory.max": 5000, "cg/pod/one/memory.max": "max"}, 5000),
        (V2, {"cg/pod/memory.max": 5000, "cg/pod/one/memory.max": 4000}, 4000),
        (V2, {"cg/other/memory.max": 5000}, None),
        (V1, {"cg/pod/one/memory.limit_in_bytes": 5000}, 5000),
        (V1, {"cg/pod/one/memory.limit_in_bytes": 2**63 - 4096}, None),
        (("", ""), {"sys/fs/cgroup/memory.max": 5000}, 5000),
    ],
)
def test_the_usable_memory_is_the_lowest_limit_or_the_machines(tmp_path, version, files, expected):
    groups, mounts = version
    for name, text in {**files, "proc/self/cgroup": groups, "proc/self/mountinfo": mounts}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert usable_memory_bytes(tmp_path) == (expected or psutil.virtual_memory().total)
