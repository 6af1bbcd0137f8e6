"""The directory of ``current().temp_dir`` is made on first use, and removed after its attempt."""

import os

import pytest

from balancer import Cluster, current
from balancer.system.containment.temp_dirs import new_prefix, remove_in_steps
from balancer.worker.temp_dir import TempDirOwner


def name_temp_dir(request):
    return str(current().temp_dir) if current().temp_dir.is_dir() else None


def test_a_handler_in_the_callers_process_has_a_temp_dir_too():
    with Cluster(name_temp_dir, workers=0) as cluster:
        assert not os.path.exists(cluster.call(0))


def test_each_attempt_has_one_directory_until_it_ends(monkeypatch, tmp_path):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    first, second = TempDirOwner(), TempDirOwner()
    assert [*tmp_path.iterdir()] == []
    assert first.make_temp_dir() == first.make_temp_dir() != second.make_temp_dir()
    (first.make_temp_dir() / "file").touch()
    first.remove_temp_dir()
    assert [*tmp_path.iterdir()] == [second.make_temp_dir()]
    with pytest.raises(RuntimeError, match="this attempt at the request has ended"):
        first.make_temp_dir()


def test_after_tmpdir_is_removed_the_supervisor_still_finds_the_directory(monkeypatch, tmp_path):
    prefix = new_prefix({"TMPDIR": str(tmp_path)})
    monkeypatch.setattr("balancer.worker.temp_dir.supervised_prefix", prefix)
    monkeypatch.setattr("balancer.worker.lifetime.handler_forks.is_forked_child", lambda: False)
    tmp_path.rmdir()
    made = TempDirOwner().make_temp_dir()
    (made / "file").touch()
    tmp_path.mkdir()
    list(remove_in_steps(prefix))
    assert not made.exists()
