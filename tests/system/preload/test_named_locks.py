"""Locks of ``multiprocessing`` in the import, with the start methods that give them a name."""

import os
import signal
import sys
from pathlib import Path

import pytest

from tests.support.processes import is_alive
from tests.support.waiting import wait_until
from tests.system.preload.running import check, preloaded, write_handler

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")

START = """
    import multiprocessing
    multiprocessing.set_start_method({!r}, force=True)
    multiprocessing.current_process()._config["semprefix"] = "/{}"
"""
LOCKS = """
    import tqdm
    list(tqdm.tqdm(range(3)))
    lock, event = multiprocessing.Lock(), multiprocessing.Event()

    def in_child(function):
        child = multiprocessing.Process(target=function)
        child.start()
        child.join()
        return child.exitcode

    def set_event():
        return in_child(event.set), event.is_set()

    def files():
        with open("/proc/self/maps") as maps:
            inodes = {int(line.split()[4]) for line in maps if "/dev/shm/" in line}
        return [one.path for one in os.scandir("/dev/shm") if one.inode() in inodes]
"""
LIKE_MUSL = """
    import ctypes, mmap
    lock = multiprocessing.Lock()
    # musl maps a new semaphore from a temporary file, and then removes that name of the file.
    with open(path := f"/dev/shm/tmp-{time.time_ns()}", "x+b", buffering=0) as file:
        os.unlink(path)
        file.write(ctypes.string_at(address := lock._semlock.handle, 32))
        access, shared_and_fixed = mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED | 0x10
        where, offset = (ctypes.c_void_p(address), ctypes.c_size_t(32)), ctypes.c_long(0)
        ctypes.CDLL(None).mmap(*where, access, shared_and_fixed, file.fileno(), offset)
"""


@pytest.fixture
def prefix():
    """The start of the names of the template's locks, to tell them from those of other tests."""
    prefix = f"test-{os.urandom(6).hex()}"
    yield prefix
    assert [*Path("/dev/shm").glob(f"*{prefix}*")] == []


@pytest.mark.parametrize(
    "top",
    [
        "import tqdm; list(tqdm.tqdm(range(3)))",
        "import joblib; joblib.Parallel(2, prefer='threads')(joblib.delayed(int)() for _ in 'ab')",
        "multiprocessing.Lock()",
        "kept = multiprocessing.Condition(), multiprocessing.BoundedSemaphore(2)",
    ],
)
def test_an_import_with_locks_can_be_preloaded(tmp_path, prefix, top):
    write_handler(tmp_path, f"{START.format('forkserver', prefix)}    {top}")
    assert "; can be preloaded" in check(tmp_path, "model:Jobs", "--preload")


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_a_worker_shares_its_locks_only_with_its_own_children(tmp_path, prefix, method):
    with preloaded(tmp_path, top=START.format(method, prefix) + LOCKS) as cluster:
        assert cluster.evaluate("LOADED_IN") == cluster.template_pid()
        assert list(cluster.evaluate("set_event()")) == [0, True]
        assert sorted(cluster.in_every_worker("event.is_set()").values()) == [False, True]
        files = [path for paths in cluster.in_every_worker("files()").values() for path in paths]
        assert files
        processes = cluster.processes()
        cluster.launcher.terminate()
        wait_until(lambda: not any(map(is_alive, processes)))
        assert "resource_tracker" not in cluster.log()
    assert not any(map(os.path.exists, files))


def test_each_worker_gets_its_own_copy_of_a_lock_of_musl(tmp_path, prefix):
    top, setup = START.format("fork", prefix) + LIKE_MUSL, "self.got = lock.acquire(False)"
    with preloaded(tmp_path, top=top, setup=setup) as cluster:
        found = cluster.in_every_worker("self.got, LOADED_IN")
        assert [list(one) for one in found.values()] == [[True, cluster.template_pid()]] * 2


def test_killed_workers_and_templates_leave_no_lock_taken_and_no_file(tmp_path, prefix):
    top, setup = START.format("forkserver", prefix) + LOCKS, "self.got = lock.acquire(False)"
    with preloaded(tmp_path, top=top, setup=setup) as cluster:
        template = cluster.template_pid()
        os.kill(template, signal.SIGKILL)
        wait_until(lambda: cluster.template_pid() != template)
        cluster.wait_for_workers(2)
        killed = cluster.kill("Jobs-1", signal.SIGKILL)
        wait_until(lambda: killed not in cluster.processes())
        found = cluster.in_every_worker("self.got, files(), len([*tqdm.tqdm('ab')]), LOADED_IN")
        assert [list(one[:3]) for one in found.values()] == [[True, [], 2]] * 2
        assert {one[3] for one in found.values()} == {template, cluster.template_pid()}


def test_a_template_that_is_not_used_leaves_no_file(tmp_path, prefix):
    top = f"""{START.format("spawn", prefix)}
    if "--fork-workers" in open("/proc/self/cmdline").read():
        pool = multiprocessing.Pool(1)"""
    with preloaded(tmp_path, top=top) as cluster:
        assert "has started the thread" in cluster.wait_for_log("template is not used")
