"""``--reload`` where the system reports no file events: unreadable folders, and real limits."""

import os
import resource
import subprocess
import sys

import psutil
import pytest

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.processes import PROJECT, python_path, running
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="inotify exists only on Linux")

READ_EVERYTHING = "-dac_override,-dac_read_search"
AS_USER = ["setpriv", f"--bounding-set={READ_EVERYTHING}", f"--inh-caps={READ_EVERYTHING}"]
LATE = "saved files may be noticed late"
WITHOUT_THREADS = """
import os, resource, sys
from pathlib import Path
from balancer.launcher.reload.saved_files import report_saves

def send(message):
    print(message)
    if message["op"] == "watching":
        Path("saved.py").touch()
    if message["op"] == "saved":
        sys.exit()

if os.getuid() == 0:  # the limit does not apply to root
    os.setuid(54322)
resource.setrlimit(resource.RLIMIT_NPROC, (1, 1))
report_saves(Path(), [Path()], send, lambda: None)
"""
LOGGER = """
import time
for _ in range(60_000):
    with open("app.log", "a") as log:
        log.write(".")
    time.sleep(0.005)
"""


@pytest.fixture
def project(tmp_path):
    (tmp_path / "jobs.py").write_text("def answer(request): ...\n")
    (tmp_path / "shop/orders/prices").mkdir(parents=True)
    return tmp_path


def watching(project, prefix=()):
    if subprocess.run([*prefix, "true"], capture_output=True).returncode:
        pytest.skip(f"{prefix[0]} is not permitted")
    return LaunchedCluster(
        "jobs:answer", "-w", "1", "--reload", *LONG_TIMEOUTS, cwd=project, prefix=prefix
    )


def with_limit(name, number):
    """Return a command prefix that sets a limit of inotify in a user namespace of its own."""
    script = f'echo {number} > /proc/sys/user/max_inotify_{name} && exec "$@"'
    return ["unshare", "--user", "--map-root-user", "sh", "-c", script, "sh"]


def save(cluster, project, name):
    """Save a new file, and wait until the log names it."""
    cluster.wait_for_log("reload on save")
    (project / name).parent.mkdir(parents=True, exist_ok=True)
    (project / name).touch()
    cluster.wait_for_log(f" {name} saved: ")


def test_unreadable_folders_hide_no_save(project):
    for number in range(3):
        (project / f"app{number}").mkdir()
        (project / f"volume{number}").mkdir(mode=0)
    (project / "link").symlink_to("volume0/data")
    (project / "shop/cycle").symlink_to(project)
    with watching(project, AS_USER if os.getuid() == 0 else ()) as cluster:
        for name in ("app0/a.py", "app1/a.py", "app2/a.py", "app2/new/a.py"):
            save(cluster, project, name)
        (project / "later").mkdir(mode=0)
        save(cluster, project, "beside/a.py")
        (project / "later").chmod(0o700)
        save(cluster, project, "later/a.py")
        assert LATE not in cluster.log()


def test_a_folder_that_is_moved_in_or_linked_counts_as_saved(project, tmp_path_factory):
    moved, linked = tmp_path_factory.mktemp("moved"), tmp_path_factory.mktemp("linked")
    (moved / "a.py").touch()
    (project / "library").symlink_to(linked)
    with watching(project) as cluster:
        save(cluster, project, "library/a.py")
        moved.rename(project / "package")
        cluster.wait_for_log("package/a.py saved: ")


def test_a_log_file_that_keeps_growing_hides_no_save(project, tmp_path_factory):
    moved = tmp_path_factory.mktemp("moved")
    (moved / "a.py").touch()
    with watching(project) as cluster, running([sys.executable, "-c", LOGGER], cwd=project):
        save(cluster, project, "first.py")
        moved.rename(project / "package")  # no event names its Python file
        cluster.wait_for_log("package/a.py saved: ")


@pytest.mark.parametrize(("limit", "number"), [("watches", 1), ("instances", 0)])
def test_a_limit_of_inotify_is_named_once_and_hides_no_save(project, limit, number):
    with watching(project, with_limit(limit, number)) as cluster:
        save(cluster, project, "shop/orders/prices/tax.py")
        assert f"raise fs.inotify.max_user_{limit}" in cluster.wait_for_log(LATE)
        assert cluster.log().count(LATE) == 1
        assert "Traceback" not in cluster.log()


def test_enough_watches_end_the_warning_and_a_later_shortage_hides_no_save(project):
    with watching(project, with_limit("watches", 8)) as cluster:
        save(cluster, project, "first.py")
        assert LATE not in cluster.log()
        save(cluster, project, "1/2/3/4/5/6/7/8/a.py")
        save(cluster, project, "1/2/3/4/5/6/7/8/b.py")


def test_a_save_is_noticed_once_the_watcher_has_descriptors_again(project):
    with watching(project) as cluster:
        cluster.wait_for_log("reload on save")
        children = psutil.Process(cluster.launcher.pid).children()
        (pid,) = [one.pid for one in children if "saved_files" in " ".join(one.cmdline())]
        limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (3, limits[1]))
        cluster.wait_for_log("until a file descriptor is free: raise `ulimit -n`")
        (project / "meanwhile.py").touch()
        resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
        cluster.wait_for_log(" meanwhile.py saved: ")
        assert cluster.log().count("until a file descriptor is free") == 1


def test_a_watcher_without_threads_says_so_and_notices_a_save(project):
    project.chmod(0o777)
    done = subprocess.run(
        [sys.executable, "-c", WITHOUT_THREADS],
        cwd=project,
        env={**os.environ, "PYTHONPATH": python_path(PROJECT)},
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert "no thread can be started; raise `ulimit -u`" in done.stdout
    assert "saved.py" in done.stdout


BESIDE_SLOW_DATA = """
import sys, time
from pathlib import Path
from balancer.launcher.reload.saved_files import report_saves

def list_slowly(event, arguments):
    if event == "os.scandir" and arguments[0].endswith("data"):
        print("listed")
        time.sleep(2)

saves = iter(["jobs.py", "shop/orders/new.py", "data/deep/first.py"])

def send(message):
    print(*message.get("files", [message["op"]]))
    Path(next(saves, None) or sys.exit()).write_text("saved = True")

sys.addaudithook(list_slowly)
report_saves(Path.cwd(), [Path.cwd()], send, lambda: None)
"""


def test_a_data_folder_is_listed_for_a_save_only_if_that_save_is_in_it(project):
    (project / "data/deep").mkdir(parents=True)
    command = [sys.executable, "-c", BESIDE_SLOW_DATA]
    output = subprocess.check_output(command, cwd=project, text=True, timeout=PATIENCE_S)
    saves = ["jobs.py", "shop/orders/new.py", "listed", "data/deep/first.py"]
    assert output.splitlines() == ["listed", "watching", *saves]
