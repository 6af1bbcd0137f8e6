"""The directories and the key that the launcher's context gives to new processes."""

from unittest.mock import Mock

import pytest

from balancer.config.cluster import Config
from balancer.launcher.context import LauncherContext
from balancer.system.process.child_process import NoProcess


def new_context(release=None, **settings):
    symlink = Mock(**{"target.return_value": release})
    directory = Mock(path="/run/blue")
    return LauncherContext(
        Mock(), Mock(), Config(**settings), directory, Mock(), Mock(), deploy_symlink=symlink
    )


def test_workers_on_dask_do_not_get_the_clusters_own_key():
    assert new_context(key="own.key").worker_key == "own.key"
    assert new_context(key="own.key", on="dask://head:8786").worker_key == "/run/blue/workers.key"


def test_new_workers_follow_a_deploy_unless_the_cluster_belongs_to_a_program():
    context = new_context(release=Mock(directory="/srv/v2"))
    assert (context.project_path, context.worker_import_path) == ("/srv/v2", ["/srv/v2"])
    context.import_path = ["/program"]
    assert (context.release(), context.worker_import_path) == (None, ["/program"])


def test_no_worker_starts_while_the_projects_directory_is_missing(tmp_path):
    context = new_context()
    context.require_project()
    context.working_directory.path = str(tmp_path / "removed")
    with pytest.raises(NoProcess, match="removed is missing"):
        context.require_project()


def test_a_removed_runtime_directory_is_restored_or_no_process_starts():
    context = new_context()
    context.directory.restore.side_effect = [True, OSError("read-only")]
    context.restore_directories()
    assert (
        context.console.write.call_args.args[1]
        == "/run/blue was removed, and has been created again"
    )
    with pytest.raises(NoProcess, match="cannot be restored: read-only"):
        context.restore_directories()
