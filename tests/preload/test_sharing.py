"""What forked workers must not share, and the handlers whose workers are not forked at all."""

import re
import socket
import subprocess
import sys

import pytest

from tests.preload.running import preloaded, write_handler
from tests.support.cluster import command_here, run_cluster_command
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = [pytest.mark.system, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]

HAZARDS = {
    "a native thread pool runs": """
        import ctypes
        libc = ctypes.CDLL(None)
        libc.pthread_create(ctypes.byref(ctypes.c_ulong()), None, libc.pause, None)""",
    "CUDA is initialised": """
        import sys, types
        sys.modules["torch.cuda"] = types.SimpleNamespace(is_initialized=lambda: True)""",
    "serves a pool": """
        from concurrent.futures import ThreadPoolExecutor
        pool = ThreadPoolExecutor(1)
        pool.submit(int).result()""",
    "shares data or a lock": """
        import threading
        lock = threading.Lock()
        def refresh():
            with lock:
                time.sleep(600)
        threading.Thread(target=refresh, daemon=True).start()""",
    "shares data": """
        import threading
        def load():
            global MODEL
            time.sleep(600)
            MODEL = 1
        threading.Thread(target=load, daemon=True).start()""",
    "has started a process": "import subprocess; child = subprocess.Popen(['sleep', '600'])",
    "holds an event loop": "import asyncio; loop = asyncio.new_event_loop()",
    "data.db for writing": """
        import sqlite3
        db = sqlite3.connect("data.db")
        db.execute("pragma user_version")""",
    "reads WORKER_NUMBER": "number = os.environ.get('WORKER_NUMBER', '0')",
    "reads WORKER_NUMBER,": "number = os.environ['WORKER_NUMBER']",
}


def check(folder, *arguments):
    command = run_cluster_command("check", *arguments, cwd=folder)
    return subprocess.check_output(command, cwd=folder, text=True, timeout=PATIENCE_S)


@pytest.mark.parametrize("cause", HAZARDS)
def test_check_and_log_name_the_hazard_and_the_workers_load_by_themselves(tmp_path, cause):
    with preloaded(tmp_path, top=HAZARDS[cause]) as cluster:
        assert cause in cluster.wait_for_log("template is not used")
        assert all(pid == origin for pid, origin in cluster.in_every_worker("LOADED_IN").items())
    assert cause in check(tmp_path, "model:Jobs", "--preload").partition("cannot be preloaded")[2]


def test_workers_with_different_environments_load_by_themselves(tmp_path):
    tables = "".join(f"[[pool.worker]]\nenv = {{ DEVICE = {n} }}\n" for n in (0, 1))
    (tmp_path / "c.toml").write_text(f'[[pool]]\nhandler = "model:Jobs"\n{tables}')
    arguments = ["--config", "c.toml", "--preload"]
    with preloaded(tmp_path, top="DEVICE = os.environ['DEVICE']", arguments=arguments) as cluster:
        assert sorted(cluster.in_every_worker("DEVICE").values()) == ["0", "1"]
        assert cluster.log().count("different environments") == 1
    assert "different environments" in check(tmp_path, *arguments)


def test_check_says_what_the_workers_would_lack(tmp_path):
    top = """
        import threading
        def idle():
            while True:
                time.sleep(600)
        threading.Thread(target=idle, name="idle").start()"""
    write_handler(tmp_path, top)
    assert "; can be preloaded; workers do not get 1 thread (idle)" in check(
        tmp_path, "model:Jobs", "--preload"
    )


def test_no_worker_can_use_a_connection_of_the_template(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as server:
        top = f"import socket; db = socket.create_connection({server.getsockname()})"
        with preloaded(tmp_path, top=top) as cluster, server.accept()[0] as accepted:
            assert (
                f"1 open connection (127.0.0.1:{server.getsockname()[1]})"
                in cluster.wait_for_log("template has loaded")
            )
            assert set(cluster.in_every_worker("db.recv(1)").values()) == {b""}
            assert "BrokenPipeError" in cluster.client.send("db.send(b'x')").error
            with pytest.raises(BlockingIOError):
                accepted.recv(1, socket.MSG_DONTWAIT)


TOP = """
    import mmap, multiprocessing, random, tempfile
    import numpy, threadpoolctl
    random.seed(1), numpy.random.seed(1)
    numpy.ones((300, 300)) @ numpy.ones((300, 300))
    def threads():
        return [one["num_threads"] for one in threadpoolctl.threadpool_info()]
    THREADS_AT_IMPORT = threads()
    source = open(__file__, "rb", buffering=0)
    source.read(1)
    lock = multiprocessing.get_context("fork").Lock()
    memory = mmap.mmap(-1, 1)
    log = open("log", "a")
    os.environ.setdefault("TOKENIZERS_PARALLELISM", "true")
    os.environ["NUMEXPR_NUM_THREADS"] = "1"
    folder = tempfile.TemporaryDirectory(dir=".")
"""
SETUP = "self.first = random.random(), numpy.random.rand(), source.read(6), lock.acquire(False)"
SETUP += "; memory[0] = int(os.environ['WORKER_NUMBER'])"


def test_each_worker_has_its_own_generators_offsets_locks_and_threads(tmp_path):
    with preloaded(tmp_path, top=TOP, setup=SETUP, env={"OMP_NUM_THREADS": "2"}) as cluster:
        assert cluster.evaluate("LOADED_IN") == cluster.template_pid()
        one, other = cluster.in_every_worker("self.first").values()
        assert one[0] != other[0]
        assert one[1] != other[1]
        assert list(one[2:]) == list(other[2:]) == [b"import", True]
        assert cluster.evaluate("THREADS_AT_IMPORT + threads()") == [1, 2]
        assert sorted(cluster.in_every_worker("memory[0]").values()) == [1, 2]
        names = (
            "OMP_NUM_THREADS",
            "MKL_NUM_THREADS",
            "TOKENIZERS_PARALLELISM",
            "NUMEXPR_NUM_THREADS",
        )
        assert cluster.evaluate(f"[*map(os.environ.get, {names})]") == ["2", None, "true", "1"]
        stopped = cluster.kill("Jobs-1", 15)
        wait_until(lambda: stopped not in cluster.processes())
        assert cluster.evaluate("os.path.isdir(folder.name)")


def test_max_rss_counts_only_what_a_worker_adds(tmp_path):
    top = "WEIGHTS, kept = b'x' * 200_000_000, []"
    with preloaded(tmp_path, "--max-rss", "100MiB", top=top) as cluster:
        pids = cluster.in_every_worker("WEIGHTS.count(b'x')").keys()
        wait_until(lambda: (cluster.worker("Jobs-1")["shared_memory_bytes"] or 0) > 200_000_000)
        assert cluster.in_every_worker("0").keys() == pids
        cluster.evaluate("kept.append(b'y' * 120_000_000)")
        wait_until(lambda: cluster.in_every_worker("0") and "above max_rss" in cluster.log())
        [mebibytes] = re.findall(r"([0-9.]+) MiB of [a-z ]*memory are above", cluster.log())
        assert 100 < float(mebibytes) < 200


def test_each_worker_gets_the_replies_to_its_own_datagrams(tmp_path):
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        top = f"import socket; s = socket.socket(type=2); s.connect({server.getsockname()})"
        with preloaded(tmp_path, top=top, setup="s.send(b'x')") as cluster:
            cluster.template_pid()
            server.settimeout(PATIENCE_S)
            assert server.recvfrom(1)[1] != server.recvfrom(1)[1]


def test_check_fails_for_broken_code_that_reads_the_number_of_its_worker(tmp_path):
    write_handler(tmp_path, "os.environ['WORKER_NUMBER']; import missing_module")
    with pytest.raises(subprocess.CalledProcessError):
        check(tmp_path, "model:Jobs", "--preload")


def test_a_worker_that_ends_leaves_the_temporary_file_of_the_template(tmp_path):
    top = """
        import gc, tempfile
        kept = tempfile.NamedTemporaryFile(dir=".", prefix="kept")
        kept.file.close()
        gc.freeze()"""
    with preloaded(tmp_path, top=top) as cluster:
        assert cluster.evaluate("LOADED_IN") == cluster.template_pid()
        pids = cluster.in_every_worker("0")
        command_here("scale", "Jobs", "1", "--name", cluster.name)
        wait_until(lambda: not all(map(is_alive, pids)))
        assert cluster.evaluate("os.path.exists(kept.name)")
