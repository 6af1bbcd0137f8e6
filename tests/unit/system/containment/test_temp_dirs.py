"""The removal of temporary directories."""

import os

from balancer.system.containment import leftovers, temp_dirs
from balancer.system.containment.handover import new_handover
from tests.support.waiting import wait_until


def test_only_directories_with_the_prefix_are_removed_and_no_link_is_followed(tmp_path):
    prefix, other = (temp_dirs.new_prefix({"TMPDIR": str(tmp_path)}) for _ in range(2))
    for path in (f"{prefix}a/locked/inner", f"{other}a/kept"):
        os.makedirs(path)
    os.symlink(f"{other}a", f"{prefix}a/link")
    os.symlink(f"{other}a", f"{prefix}link")
    os.chmod(f"{prefix}a/locked", 0o500)
    list(temp_dirs.remove_in_steps(prefix))
    assert not os.path.exists(f"{prefix}a")
    assert os.listdir(f"{other}a") == ["kept"]


def test_clearing_pauses_between_files_when_its_time_is_over(tmp_path, monkeypatch):
    monkeypatch.setattr(leftovers, "REMOVING_S_MAX", 0)
    left = leftovers.Leftovers(new_handover({"TMPDIR": str(tmp_path)}))
    for number in range(3):
        os.makedirs(f"{left.handover.temp_prefix}a/{number}")
    assert not left.clear(1)
    assert len(os.listdir(f"{left.handover.temp_prefix}a")) == 2
    wait_until(lambda: left.clear(1))
    assert not os.listdir(tmp_path)
