"""Make the README's picture of the dashboard, in a real browser, while workers are killed."""

import argparse
import os
import re
import subprocess
import tempfile
from pathlib import Path

from tests.support.cluster import LaunchedCluster, run_cluster_command
from tests.support.ports import free_address
from tests.support.processes import PROJECT
from tests.support.waiting import wait_until
from tests.support.web.browser import Browser, chromium

PICTURE = PROJECT / "balancer/docs/pictures/dashboard.png"
START = "workers.demo:slow -w 3"
BENCH = "bench --request 0.05 --kill-every 15s --duration 1h"
WIDTH, HEIGHT = 1280, 930


def screenshot(kills: int) -> bytes:
    """Return the page as a PNG, once so many workers were killed and replaced."""
    address = free_address().removeprefix("tcp://")
    cluster = LaunchedCluster(*START.split(), "--dashboard", address)
    cluster.name = f"demo-{os.getpid()}"
    with (
        cluster,
        tempfile.TemporaryDirectory() as profile,
        chromium(Path(profile), WIDTH, HEIGHT) as browser,
    ):
        cluster.wait_for_workers(3)
        browser.open(f"http://{address}/")
        command = run_cluster_command(*BENCH.split(), "--name", cluster.name)
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as bench:
            try:
                for count in range(1, kills + 1):
                    wait_for_replacements(browser, count)
                return wait_until(lambda: picture_with_failovers(browser), what="a failover")
            finally:
                bench.kill()


def picture_with_failovers(browser: Browser) -> bytes | None:
    """Return a picture in which the rate of failovers is above 0, or None if it is 0 now."""

    def has_failovers() -> bool:
        return bool(re.search("[1-9]", browser.text("li[data-line=warn]")))

    picture = browser.driver.get_screenshot_as_png() if has_failovers() else None
    return picture if has_failovers() else None


def wait_for_replacements(browser: Browser, count: int) -> None:
    wait_until(lambda: browser.text("body").count("back after") >= count, what="a new worker")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kills", type=int, default=7, help="how many deaths to wait for")
    parser.add_argument("--output", type=Path, default=PICTURE, help="the file to write")
    options = parser.parse_args()
    options.output.write_bytes(screenshot(options.kills))
