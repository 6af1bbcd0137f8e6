"""What a bad request has started ends with it. These cases need only one kind of worker."""

import sys
import urllib.error
import urllib.request
from pathlib import Path
from resource import RLIMIT_RSS

import pytest

from tests.support.cluster import LaunchedCluster
from tests.support.containment import refuse_limits
from tests.support.containment.clusters import JOBS, LIMIT, local, next_worker, submit, worker_of
from tests.support.containment.jobs import PROGRAMS
from tests.support.machines.remote_worker import linked
from tests.support.ports import free_port
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.worker_process import wait_until_asleep, wait_until_spinning
from tests.system.bad_code.request_folder import programs, running_programs, temp_dirs

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

ASYNC_JOBS = "tests.system.bad_code.async_jobs"
HANDLERS = {"Jobs": f"{JOBS}:Jobs", "AsyncJobs": f"{ASYNC_JOBS}:AsyncJobs"}
APPS = {"wsgi": f"{JOBS}:wsgi", "asgi": f"{ASYNC_JOBS}:asgi"}
RLIMIT_LOCKS = 10
PRELOADED = pytest.mark.parametrize("site", ["preload"], indirect=True)


@pytest.fixture(scope="module")
def site(request):
    preload = ("--preload",) if request.param == "preload" else ()
    model = {"MODEL_MIB": "150" if preload else "0"}
    with local(f"{JOBS}:Jobs", *LIMIT, *preload, env=model) as site:
        yield site


# --- programs -------------------------------------------------------------------------------------


@pytest.mark.parametrize("env", [{}, {"CLOSE_FAILS": "1"}], ids=["closes", "close raises"])
def test_only_the_programs_of_the_failed_worker_end(folder, env):
    (other := folder / "other").mkdir()
    with local(f"{JOBS}:Jobs", "--preload", "--max-requests", "2", env=env) as site:
        template = site.cluster.look()["templates"][0]["pid"]
        recycled = submit(site, "end_with_programs", folder, "answer").result()
        wait_until(lambda: not is_alive(recycled))
        crash = {"folder": str(other), "how": "crash"}
        assert site.client.send(crash, route="end_with_programs", once=True).status == 503
        next_worker(site, worker_of(other))
        assert not [*filter(is_alive, programs(other))]
        assert is_alive(template)
        wait_until(lambda: f"(pid {programs(other)[0]})" in site.log())
        assert site.log().count("subprocesses killed") == 1
        site.cluster.launcher.terminate()
        site.cluster.launcher.wait(PATIENCE_S)
    assert len(running_programs(folder)) == PROGRAMS - 1, "one was in its group"


def refusing(*limits):
    if refuse_limits.PRLIMIT is None:
        pytest.skip("the seccomp filter does not know this processor")
    return [sys.executable, refuse_limits.__file__, ",".join(map(str, limits))]


@pytest.mark.parametrize(
    ("refused", "has_marks"), [([RLIMIT_LOCKS], True), ([RLIMIT_LOCKS, RLIMIT_RSS], False)]
)
def test_in_a_sandbox_programs_end_or_the_log_warns_once(folder, refused, has_marks):
    with local(f"{JOBS}:Jobs", prefix=refusing(*refused)) as site:
        assert submit(site, "end_with_programs", folder, "crash", once=True).exception()
        next_worker(site, worker_of(folder))
        assert any(map(is_alive, programs(folder))) != has_marks
        assert site.log().count("cannot set `ulimit -x`") == (0 if has_marks else 1)


def test_the_next_cluster_of_that_name_clears_up_after_a_killed_launcher(folder):
    with local(f"{JOBS}:Jobs") as site:
        call = submit(site, "end_with_programs", folder, "hang", once=True)
        worker_of(folder)
        site.cluster.launcher.kill()
        site.cluster.launcher.wait()
        call.cancel()
    assert any(map(is_alive, programs(folder)))
    successor = LaunchedCluster(f"{JOBS}:Jobs", "-w", "1")
    successor.name = site.cluster.name
    with successor:
        assert not running_programs(folder)
        assert not any(map(Path.exists, temp_dirs(folder)))


# --- unwinding ------------------------------------------------------------------------------------


@PRELOADED
@pytest.mark.parametrize(
    ("how", "unwinds"),
    [
        ("in os.system", True),
        ("in Popen", True),
        ("and answer", True),
        ("beside a JVM", True),
        ("in a bare except", False),
        ("in finally", False),
        ("in C", False),
    ],
)
def test_a_cancelled_handler_is_replaced_whatever_it_does(site, folder, how, unwinds):
    call = submit(site, "hang", folder, how)
    old = worker_of(folder)
    if how == "in C":
        wait_until_spinning(old)
    else:
        wait_until_asleep(old)
    call.cancel()
    next_worker(site, old)
    assert not is_alive(old)
    assert (folder / "unwound").exists() == unwinds
    assert any(folder.glob("*.upload")) != unwinds
    assert not any(map(Path.exists, temp_dirs(folder)))


@pytest.mark.short_limit
@pytest.mark.parametrize(("timeout_s", "unwinds"), [(3, True), (1, False)])
def test_a_remote_run_unwinds_only_if_its_request_ends_at_its_limit(tmp_path, timeout_s, unwinds):
    with linked(tmp_path, "--deadline", "3s", handler=f"{JOBS}:Jobs") as (_, cluster):
        request = {"folder": str(tmp_path), "how": ""}
        assert cluster.client.send(request, route="hang", timeout=timeout_s).status == 504
        hung = worker_of(tmp_path)
        wait_until(lambda: not is_alive(hung))
        assert (tmp_path / "unwound").exists() == unwinds


def test_an_async_handler_unwinds_whether_it_waits_or_blocks(tmp_path):
    with local(HANDLERS["AsyncJobs"]) as site:
        for how in ("waits", "blocks"):
            (folder := tmp_path / how).mkdir()
            call = site.client.submit({"folder": str(folder), "how": how}, route="hang")
            old = worker_of(folder)
            call.cancel()
            wait_until(lambda old=old: not is_alive(old))
            assert (folder / "unwound").exists()
            assert not any(folder.glob("*.upload"))


@pytest.mark.short_limit
@pytest.mark.parametrize("app", APPS)
def test_an_application_unwinds_and_loses_its_temp_dir(tmp_path, app):
    address = f"127.0.0.1:{free_port()}"
    get = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
    options = "--app", APPS[app], "-w", "1", "--http", address, "--deadline", "2s"
    with LaunchedCluster(*options) as cluster:
        cluster.wait_for_workers(1)
        assert get(f"http://{address}/?{tmp_path}", timeout=PATIENCE_S).read() == b"ok"
        wait_until(lambda: not temp_dirs(tmp_path)[0].exists())
        (tmp_path / "unwound").unlink()
        with pytest.raises(urllib.error.HTTPError) as caught:
            get(f"http://{address}/hang?{tmp_path}", b"", PATIENCE_S)
        caught.value.close()
        cluster.wait_for_log("ended for a timeout")
        assert (tmp_path / "unwound").exists()
        assert not any(tmp_path.glob("*.upload"))
        assert f" in {app}" in cluster.log()
        assert "Traceback" not in cluster.log()


# --- temp_dir -------------------------------------------------------------------------------------


@PRELOADED
def test_each_attempt_has_its_own_temp_dir_and_a_stream_keeps_it(site, folder):
    for _ in range(2):
        assert site.client.call.list_temp_dir(str(folder)) == [[], ["input"]]
    assert [*site.client.stream(str(folder), route="stream_temp_dir")] == [["input"]] * 2
    assert len(set(temp_dirs(folder))) == 3
    assert not any(map(Path.exists, temp_dirs(folder)))


@PRELOADED
def test_a_forked_child_can_use_a_temp_dir_but_not_make_it(site):
    assert "before the fork" in submit(site, "use_temp_dir_in_fork", "").result()
    assert "/failover-" in site.client.call.use_temp_dir_in_fork(True)


@pytest.mark.parametrize(
    ("handler", "option"),
    [("Jobs", "--batch-max"), ("Jobs", "--concurrency"), ("AsyncJobs", "--concurrency")],
)
def test_requests_in_a_batch_or_in_lanes_share_no_temp_dir(tmp_path, handler, option):
    with local(HANDLERS[handler], option, "8") as site:
        assert all(site.client.map([str(tmp_path)] * 40, route="list_temp_dir"))
        assert len(set(temp_dirs(tmp_path))) == 40
        assert not any(map(Path.exists, temp_dirs(tmp_path)))


# --- memory ---------------------------------------------------------------------------------------


@PRELOADED
@pytest.mark.parametrize("how", ["in a program", "in a fork", "in a shared mapping"])
def test_memory_counts_wherever_it_is(site, folder, how):
    assert "memory limit" in str(submit(site, "use_memory", folder, how, once=True).exception())


@pytest.mark.parametrize("site", ["local", "preload"], indirect=True)
def test_shared_pages_count_once_and_files_and_the_template_not_at_all(site, folder):
    pid = next_worker(site, None)
    assert submit(site, "share_memory", folder, once=True).result() == pid
