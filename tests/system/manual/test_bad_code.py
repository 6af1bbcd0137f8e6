"""What the guide "Code that crashes, hangs or leaks" says without showing a proof."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile

import pytest

from balancer import Client, ClusterError
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.manual.pages import page
from tests.support.processes import is_alive, process_tree
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.browser import SWITCHES

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the guide's examples need Linux")

GUIDE = page("balancer/docs/guides/bad-code.md")
ENDLESS_VIDEO = "color=size=16x16,realtime"
VIDEO_KEPT_IN_MEMORY = "testsrc2=size=1920x1080,reverse"
KEEPS_A_BROWSER = f"""
from shutil import which
from urllib.parse import quote

from selenium.common import WebDriverException
from selenium.webdriver import Chrome, ChromeOptions, ChromeService

from balancer import Retry, replace_worker


class Text:
    def setup(self):
        options = ChromeOptions()
        for switch in {SWITCHES}:
            options.add_argument(switch)
        self.browser = Chrome(options, ChromeService(which("chromedriver")))

    def __call__(self, html):
        try:
            self.browser.get("data:text/html," + quote(html))
            return self.browser.execute_script("return document.body.innerText")
        except WebDriverException as error:
            replace_worker("the browser has died")
            raise Retry("the browser has died") from error

    def close(self):
        self.browser.quit()
"""


def needs(program):
    return pytest.mark.skipif(not shutil.which(program), reason=f"{program} is not installed")


@pytest.fixture
def folder(tmp_path):
    """A folder with the files of the guide."""
    for block in GUIDE.blocks:
        if block.file_name:
            (tmp_path / block.file_name).write_text(block.text)
    return tmp_path


def pids_from_pgrep(*arguments):
    found = subprocess.run(["pgrep", *map(str, arguments)], capture_output=True, text=True)
    assert found.stderr == ""
    return [int(pid) for pid in found.stdout.split()]


@needs("ffmpeg")
def test_no_ffmpeg_and_no_file_is_left_after_a_crash_a_hang_and_too_much_memory(folder):
    def leftovers():
        converters = pids_from_pgrep("-f", f"^ffmpeg.* {folder}/.*converted.gif")
        return [*converters, *folder.rglob("converted.gif")]

    limits = *LONG_TIMEOUTS, "--memory-limit", "200MiB"
    arguments = "convert:gif", "-w", "1", *limits
    with (
        LaunchedCluster(*arguments, cwd=folder, env={"TMPDIR": str(folder)}) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        crashing = client.submit(ENDLESS_VIDEO, once=True)
        wait_until(lambda: len(leftovers()) == 2, what="ffmpeg and its file")
        cluster.kill("gif-1")
        assert [one.why for one in crashing.exception().tries] == ["died"]

        with pytest.raises(ClusterError) as hang:
            client.call(ENDLESS_VIDEO, once=True, try_timeout=1)
        assert [one.why for one in hang.value.tries] == ["timeout"]

        with pytest.raises(ClusterError):
            client.call(VIDEO_KEPT_IN_MEMORY, once=True)
        cluster.wait_for_log("above memory_limit")

        wait_until(lambda: not leftovers(), what="the end of each ffmpeg and its file")


@needs("chromedriver")
def test_a_request_is_answered_by_a_new_worker_after_the_browser_has_died(tmp_path):
    (tmp_path / "pages.py").write_text(KEEPS_A_BROWSER)
    arguments = "pages:Text", "-w", "1", *LONG_TIMEOUTS
    with (
        # A killed Chromium leaves files behind, and tmp_path is too long for its Unix socket.
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as files,
        LaunchedCluster(*arguments, cwd=tmp_path, env={"TMPDIR": files}) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        [driver] = pids_from_pgrep("-P", cluster.worker("Text-1")["pid"], "chromedriver")
        [browser] = pids_from_pgrep("-P", driver)
        os.kill(browser, signal.SIGKILL)
        wait_until(lambda: not is_alive(browser), what="the end of the browser")
        reply = client.send("<p>Hello</p>")
    assert (reply.body, [one.why for one in reply.tried]) == ("Hello", ["retry"])


def test_a_shared_server_survives_the_crash_of_its_worker(folder):
    with LaunchedCluster("shared:Shared", "-w", "1", *LONG_TIMEOUTS, cwd=folder) as cluster:
        worker = cluster.worker("Shared-1")["pid"]
        [flock] = pids_from_pgrep("-P", worker)
        [server] = wait_until(lambda: process_tree(flock) - {flock}, what="the server")
        try:
            cluster.kill("Shared-1")
            # A replacement starts only after the dead worker's subprocesses have been killed.
            wait_until(lambda: cluster.worker("Shared-1")["pid"] not in (None, worker))
            cluster.wait_for_workers(1)
            assert is_alive(server)
        finally:
            if is_alive(server):
                os.kill(server, signal.SIGKILL)
