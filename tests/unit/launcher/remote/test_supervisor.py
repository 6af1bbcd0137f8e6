"""Where the supervisor of a remote worker starts it, and how long it waits for its exit."""

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.support.processes import PROJECT, python_path
from tests.support.waiting import wait_until

COMMAND = [sys.executable, "-m", "balancer"]
JOBS = """
import os, threading, time
threading.Thread(target=time.sleep, args=(600,)).start()
print("supervisor", os.getppid(), "worker", os.getpid(), "in", os.getcwd(), flush=True)
def job(request): ...
"""


@contextmanager
def worker_command(folder, count, pwd="current"):
    """Run workers from the link ``current``, with a key that only the first release has. With
    another ``pwd``, only the path of the script names the link, as under a service manager."""
    for release in (folder / "first", folder / "second"):
        release.mkdir()
        (release / "jobs.py").write_text(JOBS)
    link, key, log = folder / "current", folder / "first/key", folder / "log"
    link.symlink_to("first")
    key.touch(0o600)
    key.write_bytes(subprocess.check_output([*COMMAND, "key"]))
    flags = [f"-w{count}", "--bind=tcp://127.0.0.1:*", "--key=key", "--stop-grace=100ms"]
    (link / "script").write_text("import runpy\nrunpy.run_module('balancer', run_name='__main__')")
    program = COMMAND if pwd == "current" else [sys.executable, link / "script"]
    command = [*program, "worker", "jobs:job", *flags]
    variables = os.environ | {"PWD": str(folder / pwd), "PYTHONPATH": python_path(PROJECT)}
    with (
        log.open("a") as file,
        subprocess.Popen(command, cwd=link, env=variables, stdout=file, stderr=file) as process,
    ):
        try:
            wait_until(lambda: log.read_text().count("is ready on") == count)
            yield log.read_text
            process.terminate()
            assert process.wait(30) == 0
        finally:
            process.kill()


@pytest.mark.slow
def test_a_thread_delays_a_stop_only_for_the_grace_even_without_a_balancer(tmp_path):
    with worker_command(tmp_path, 1) as log:
        pass
    assert "did not stop within 0.1 s" in log()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "killed", "pwd"), [(1, "worker", "current"), (2, "supervisor", "/")]
)
def test_the_next_process_starts_in_the_new_release(tmp_path, count, killed, pwd):
    with worker_command(tmp_path, count, pwd) as log:
        (tmp_path / "current").unlink()
        (tmp_path / "current").symlink_to("second")
        os.kill(int(re.search(rf"{killed} (\d+)", log())[1]), signal.SIGKILL)
        wait_until(lambda: log().count("is ready on") > count)
        assert f"in {tmp_path.resolve() / 'second'}" in log()
