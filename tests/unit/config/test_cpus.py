"""CPU quotas, in the files that the kernel shows to containers and to services."""

import pytest

from balancer.config import cpus
from balancer.config.cpus import quota_cpus, usable_cpus


def quota_in(root, files, groups="", mounts=""):
    for name, text in {**files, "proc/self/cgroup": groups, "proc/self/mountinfo": mounts}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")
    return quota_cpus(root)


@pytest.mark.parametrize(
    ("text", "expected"),
    [("5 10", 1), ("10 10", 1), ("11 10", 2), ("0 10", 1), ("max 10", None), ("1 0", None)],
)
def test_a_quota_is_rounded_up(tmp_path, text, expected):
    assert quota_in(tmp_path, {"sys/fs/cgroup/cpu.max": text}) == expected


@pytest.mark.parametrize(("outer", "inner", "expected"), [(3, "max", 3), (3, 5, 3), (8, 5, 5)])
def test_the_smallest_quota_of_nested_groups_counts(tmp_path, outer, inner, expected):
    files = {"cg/a/cpu.max": f"{outer} 1", "cg/a/b:c/cpu.max": f"{inner} 1", "cg/x/cpu.max": "1 1"}
    mounts = "3 2 0:9 / /cg rw shared:4 - cgroup2 cgroup2 rw"
    assert quota_in(tmp_path, files, "0::/a/b:c", mounts) == expected


@pytest.mark.parametrize(("top", "folder"), [("/", "pod/one"), ("/pod", "one"), ("/pod/one", ".")])
@pytest.mark.parametrize(("quota_us", "expected"), [(250, 3), (-1, None)])
def test_a_cgroup_v1_quota_is_read_wherever_it_is_mounted(
    tmp_path, top, folder, quota_us, expected
):
    files = {f"c g/{folder}/cpu.cfs_quota_us": quota_us, f"c g/{folder}/cpu.cfs_period_us": 100}
    mounts = rf"3 2 0:9 {top} /c\040g rw - cgroup cgroup rw,cpu,cpuacct"
    assert quota_in(tmp_path, files, "4:cpu,cpuacct:/pod/one\n3:cpuset:/\n0::/", mounts) == expected


def test_the_quota_limits_the_workers(monkeypatch):
    monkeypatch.setattr(cpus, "quota_cpus", lambda: 1)
    assert usable_cpus() == 1
