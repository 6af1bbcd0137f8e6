"""Call one function in each kind of worker.

The function's module has it as ``plain``, as the async function ``awaited``, and as the ASGI
application ``app``, which answers with its JSON.
"""

import json
import multiprocessing
import subprocess
import sys
from importlib import import_module

from balancer import Client, Executor
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.machines.dask_cluster import dask_cluster
from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S
from tests.support.web.gateway import gateway

IN_CLUSTER = {
    "plain": ("plain",),
    "async": ("awaited", "--log-format", "json"),
    "lanes": ("awaited", "--concurrency", "2"),
    "preloaded": ("awaited", "--preload"),
}
OF_APP = {"ASGI": (), "ASGI in lanes": ("--concurrency", "2")}
OF_EXECUTOR = ["spawn", "fork", "forkserver"]


def results_in(kind, module, folder, count=1):
    """Return the results of so many calls in one worker of this kind."""
    if kind in IN_CLUSTER:
        name, *options = IN_CLUSTER[kind]
        return _in_cluster(count, f"{module}:{name}", *options)
    if kind in OF_APP:
        with gateway("--app", f"{module}:app", "-w1", *OF_APP[kind], workers=1) as http:
            return [http.post("/", None).json for _ in range(count)]
    if kind == "dask":
        with dask_cluster(folder) as dask:
            (folder / "on_dask.py").write_text(
                f"import sys\nsys.path.append({str(PROJECT)!r})\nfrom {module} import awaited\n"
            )
            return _in_cluster(count, "on_dask:awaited", "--on", dask.on, cwd=folder)
    if kind in ("remote", "remote without a key"):
        keys = {} if kind == "remote" else {"secrets": ()}
        with (
            Worker(folder, f"{module}:awaited", **keys) as worker,
            cluster_for(folder, worker.address, *LONG_TIMEOUTS, **keys) as cluster,
        ):
            wait_for_links(cluster, 1)
            return [cluster.client.call(0, once=True) for _ in range(count)]
    command = [sys.executable, "-m", __name__, module, kind, str(count)]
    return json.loads(subprocess.check_output(command, cwd=PROJECT, timeout=PATIENCE_S))


def _in_cluster(count, *arguments, **options):
    with (
        LaunchedCluster(*arguments, "-w1", *LONG_TIMEOUTS, **options) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        return [client.call(0, once=True) for _ in range(count)]


def _in_this_program(module, kind, count):
    function = import_module(module).plain
    if kind == "no worker":
        return [function(0) for _ in range(count)]
    context = multiprocessing.get_context(kind)
    context.set_forkserver_preload([module])
    with Executor(1, mp_context=context) as executor:
        return [executor.submit(function, 0).result() for _ in range(count)]


if __name__ == "__main__":
    print(json.dumps(_in_this_program(*sys.argv[1:3], int(sys.argv[3]))))
