"""Where a command looks for the control socket of a cluster."""

import os

import pytest

from balancer.protocol.control import discovery, runtime_directory
from balancer.protocol.control.runtime_directory import control_path, path_of


@pytest.fixture
def listed(monkeypatch):
    """The directory and the user id of each cluster that the kernel seems to list."""
    listed = []
    monkeypatch.setattr(discovery, "listed_clusters", lambda: listed)
    monkeypatch.setattr(discovery, "usual_parents", list)
    monkeypatch.setattr(discovery, "_runtime_dir", None)
    return listed


def socket_below(parent):
    path = control_path("blue", str(parent))
    path.parent.mkdir(parents=True)
    path.touch()
    return path


def test_the_given_directory_comes_first_then_the_default_then_the_listed(
    listed, tmp_path, monkeypatch
):
    given, found, foreign, default = (socket_below(tmp_path / name) for name in "abcd")
    monkeypatch.setattr(runtime_directory, "_TMP", str(tmp_path / "d"))
    listed += [(found.parent, os.getuid()), (foreign.parent, os.getuid() + 1)]
    discovery.look_first_in(str(tmp_path / "a"))
    assert list(discovery.control_paths("blue")) == [given, default, found]


def test_a_cluster_that_listens_in_an_invisible_directory_is_known(listed, tmp_path):
    hidden = path_of("blue", str(tmp_path))
    listed.append((hidden, os.getuid()))
    assert (discovery.is_listening("blue"), discovery.is_listening("red")) == (True, False)
    assert discovery.hidden_directory_of("blue") == hidden
    assert list(discovery.control_paths("blue")) == []


def test_the_cluster_of_another_user_is_named_but_not_ours(listed, tmp_path):
    listed.append((tmp_path / "blue", 1_234_567_890))
    assert discovery.other_user_of("blue") == "#1234567890"
    assert not discovery.is_listening("blue")
