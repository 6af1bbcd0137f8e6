"""Make the README's picture of the dashboard, in a real browser, while workers are killed."""

import argparse
import os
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
                for count in range(1, kills):
                    wait_for_replacements(browser, count)
                wait_until(lambda: not has_failovers(browser), what="a second without a failover")
                wait_until(lambda: has_failovers(browser), what="the last failover")
                wait_for_replacements(browser, kills)
                assert has_failovers(browser), "the rate is 0 again: run this on an idle machine"
                return browser.driver.get_screenshot_as_png()
            finally:
                bench.kill()


def has_failovers(browser: Browser) -> bool:
    """Return True if the page shows a rate of failovers above 0."""
    return float(browser.text("li[data-line=warn]").split()[-1]) > 0


def wait_for_replacements(browser: Browser, count: int) -> None:
    wait_until(lambda: browser.text("body").count("back after") >= count, what="a new worker")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kills", type=int, default=7, help="how many deaths to wait for")
    parser.add_argument("--output", type=Path, default=PICTURE, help="the file to write")
    options = parser.parse_args()
    options.output.write_bytes(screenshot(options.kills))
