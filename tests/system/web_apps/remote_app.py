"""Serve an application from a worker that the cluster has not started."""

import subprocess
from contextlib import contextmanager

from tests.support.cluster import LONG_TIMEOUTS, command_here, run_cluster_command
from tests.support.ports import free_address
from tests.support.processes import PROJECT
from tests.support.web.gateway import gateway


@contextmanager
def with_remote_worker(tmp_path, app, options=LONG_TIMEOUTS, worker_options=()):
    address, key, config = free_address(), tmp_path / "key", tmp_path / "cluster.toml"
    key.write_text(command_here("key").stdout)
    key.chmod(0o600)
    config.write_text(f'app = "{app}"\nkey = "{key}"\n[[pool]]\nendpoints = ["{address}"]\n')
    command = run_cluster_command("worker", "--app", app, "--bind", address, "--key", str(key))
    with subprocess.Popen([*command, *worker_options], cwd=PROJECT) as worker:
        try:
            with gateway("--config", str(config), *options, workers=1) as server:
                yield server
        finally:
            worker.terminate()
