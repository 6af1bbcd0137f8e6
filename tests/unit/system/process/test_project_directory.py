"""A process follows the path of its working directory when a deploy replaces that directory."""

import os

import pytest

from balancer.system.process.project_directory import WorkingDirectory


@pytest.fixture
def project(tmp_path, monkeypatch):
    path = tmp_path.resolve() / "project"
    path.mkdir()
    monkeypatch.chdir(path)
    return path


def test_the_process_stays_in_a_renamed_directory_until_a_new_one_has_its_path(project):
    directory = WorkingDirectory()
    assert not directory.follow()
    old = project.rename(project.with_name("old"))
    assert (directory.follow(), directory.current_path) == (False, str(old))
    project.mkdir()
    assert (directory.follow(), os.getcwd()) == (True, str(project))


def test_a_deleted_directory_keeps_its_path(project):
    directory = WorkingDirectory()
    project.rmdir()
    assert directory.current_path == str(project)
