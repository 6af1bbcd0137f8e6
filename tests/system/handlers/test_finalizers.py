"""However a worker is ended in order, it leaves the same files as a plain Python program."""

import gzip
import shutil
import signal
import subprocess
import sys
import zipfile
from pathlib import Path
from urllib.request import urlopen

import msgpack
import pytest
import zmq

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.machines.remote_worker import Worker, linked
from tests.support.ports import free_port
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until

WRITTEN_BY_IMPORT = ("text", "binary", "csv", "stdio", "logging")
OTHERS = ("gzip", "zip", "__del__", "cycle", "atexit", "finalize", "thread")
HANDLER = "tests.system.handlers.buffering:Rows"


@pytest.fixture(params=["fresh", "forked"])
def preload(request, monkeypatch):
    """The options for a cluster with this kind of workers."""
    if request.param == "fresh":
        return ()
    monkeypatch.setenv("FORKED", "1")
    return ("--preload",)


@pytest.fixture
def folder(tmp_path, monkeypatch):
    (tmp_path / "rows").mkdir()
    monkeypatch.setenv("ROWS", str(tmp_path / "rows"))
    return tmp_path / "rows"


def rows_in(folder):
    """Return the rows of each file, and the temporary files that are left."""
    found = {"zip": [], "temporary": [*folder.glob("temporary*")]}
    for name in {*WRITTEN_BY_IMPORT, *OTHERS} - {"zip"}:
        data = (folder / name).read_bytes()
        found[name] = (gzip.decompress(data) if name == "gzip" else data).decode().split()
    for path in filter(zipfile.is_zipfile, folder.glob("*.zip")):
        with zipfile.ZipFile(path) as archive:
            found["zip"] += archive.namelist()
    return {name: sorted(rows) for name, rows in found.items()}


def complete(rows, imports=1):
    with_imports = dict.fromkeys(WRITTEN_BY_IMPORT, sorted(rows + ["import"] * imports))
    return {**with_imports, **dict.fromkeys(OTHERS, sorted(rows)), "temporary": []}


def test_a_plain_program_leaves_complete_files(folder):
    code = "import buffering; buffering.note('oak')"
    subprocess.run([sys.executable, "-c", code], cwd=Path(__file__).parent, check=True)
    assert rows_in(folder) == complete(["oak"])


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("end", ["stop", "recycle", "restart", "scale", "replace"])
def test_a_worker_of_a_cluster_leaves_complete_files(folder, preload, end):
    options = ["-w", "2", *LONG_TIMEOUTS, *preload]
    options += ["--max-requests", "1"] * (end == "recycle")
    with (
        LaunchedCluster(HANDLER, *options) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        cluster.wait_for_workers(2)
        rows, pids = [], set()
        while len(pids) < 2:
            rows.append(f"row-{len(rows)}" if rows else end)
            pids.add(client.call(rows[-1], key=rows[-1]))
        if end == "restart":
            command_here("restart", "--wait", "--name", cluster.name)
        elif end == "scale":
            command_here("scale", "Rows", "1", "--name", cluster.name)
        wait_until(lambda: end == "stop" or not all(map(is_alive, pids)))
        started = 2 + {"recycle": 2, "restart": 2, "replace": 1}.get(end, 0)
        wait_until(lambda: len(list(folder.glob("*.zip"))) >= started)
        cluster.wait_for_workers(1 if end == "scale" else 2)
        command_here("stop", "--name", cluster.name)
        assert "template is not used" not in cluster.log()
    templates = 2 if end == "restart" else 1
    assert rows_in(folder) == complete(rows, templates if preload else started)
    assert len((folder / "imported").read_text().split()) == started


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("app", ["wsgi", "asgi"])
def test_an_application_leaves_complete_files(folder, preload, app):
    address = f"127.0.0.1:{free_port()}"
    options = (
        "--app",
        f"tests.system.handlers.buffering:{app}",
        "--http",
        address,
        "-w",
        "2",
        *preload,
    )
    with LaunchedCluster(*options, *LONG_TIMEOUTS) as cluster:
        cluster.wait_for_workers(2)
        urlopen(f"http://{address}/?oak", timeout=PATIENCE_S).close()
        command_here("stop", "--name", cluster.name)
    assert rows_in(folder) == complete(["oak"], 1 if preload else 2)


@pytest.mark.parametrize("name", ["Rows", "async_task"])
def test_a_worker_with_a_key_leaves_complete_files(folder, tmp_path, name):
    with linked(tmp_path, *LONG_TIMEOUTS, handler=f"tests.system.handlers.buffering:{name}") as (
        _,
        cluster,
    ):
        cluster.client.call("replace")
        cluster.client.call("oak")
    assert rows_in(folder) == complete(["replace", "oak"], imports=2)


def test_a_second_stop_signal_does_not_cut_the_end_short(folder, tmp_path):
    (folder / "hold").touch()
    with Worker(tmp_path, HANDLER, secrets=()) as worker, zmq.Context() as context:
        with context.socket(zmq.REQ) as socket:
            socket.rcvtimeo, socket.linger = int(PATIENCE_S * 1000), 0
            socket.connect(worker.address)
            socket.send(msgpack.packb("oak"))
            socket.recv()
        worker.process.terminate()
        wait_until((folder / "hold.reached").exists)
        for number in (signal.SIGTERM, signal.SIGINT):
            worker.process.send_signal(number)
        (folder / "hold").unlink()
        assert worker.process.wait(PATIENCE_S) == 0
    assert rows_in(folder) == complete(["oak"])


PROGRAM = """
if __name__ == "__main__":
    import multiprocessing, balancer, concurrent.futures
    with {pool}(1, multiprocessing.get_context({method!r})) as pool:
        pool.submit(exec, "import buffering; buffering.note('oak')", {{}}).result()
"""


@pytest.mark.parametrize("pool", ["concurrent.futures.ProcessPoolExecutor", "balancer.Executor"])
def test_a_spawned_worker_of_a_pool_leaves_complete_files(folder, tmp_path, pool):
    shutil.copy(Path(__file__).with_name("buffering.py"), tmp_path)
    (tmp_path / "main.py").write_text(PROGRAM.format(pool=pool, method="spawn"))
    subprocess.run([sys.executable, "main.py"], cwd=tmp_path, check=True, timeout=PATIENCE_S)
    assert rows_in(folder) == complete(["oak"])
