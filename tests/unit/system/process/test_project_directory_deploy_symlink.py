"""A working directory that is a symbolic link to the current release."""

import sys

from balancer.system.process.project_directory import DeploySymlink
from tests.support.cluster import command_here


def test_a_new_release_runs_with_its_own_interpreter(tmp_path, monkeypatch):
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "python").touch()
    link = tmp_path / "current"
    link.symlink_to("old")
    monkeypatch.chdir(link)
    monkeypatch.setenv("PWD", str(link))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "old/python"))
    followed = DeploySymlink()
    link.unlink()
    assert followed.target() is None
    link.symlink_to("new")
    assert followed.target() == (str(tmp_path / "new"), str(tmp_path / "new/python"))


def test_a_systemd_unit_names_the_link_and_waits_for_the_stop_grace(tmp_path, monkeypatch):
    link = tmp_path / "current"
    link.symlink_to(tmp_path)
    monkeypatch.chdir(link)
    monkeypatch.setenv("PWD", str(link))
    unit = command_here("systemd", "workers.demo:echo", "--stop-grace", "10m").stdout
    assert f"PWD={link}" in unit
    assert int(unit.partition("TimeoutStopSec=")[2].split()[0]) > 625
