"""The control socket is created only in the cluster's own runtime directory."""

import os
import shutil
from contextlib import closing
from unittest.mock import Mock

import pytest

from balancer.config.cluster import Config
from balancer.control.runtime_directory import RuntimeDirectory
from balancer.launcher.commands.control_server import ControlServer
from balancer.launcher.context import LauncherContext
from balancer.process.child_process import NoProcess

NAME = f"test-control-server-{os.getpid()}"


def test_a_removed_socket_is_not_created_in_the_directory_of_the_next_cluster():
    with closing(RuntimeDirectory(NAME)) as ours:
        context = LauncherContext(Mock(), Mock(), Config(name=NAME), ours, Mock(), Mock())
        with closing(ControlServer(context, *[Mock()] * 6)) as server:
            shutil.rmtree(ours.path)
            with closing(RuntimeDirectory(NAME)) as theirs:
                with pytest.raises(NoProcess, match="is running already"):
                    server.restore()
                assert os.listdir(theirs.path) == ["pid"]
