"""The page in a real browser when things go wrong, and with many workers or tabs."""

import os
import signal
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

import pytest

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.fakes.fake_cluster import FakeCluster, event, worker
from tests.support.fixtures.dashboard import TOKEN
from tests.support.ports import free_port
from tests.support.waiting import wait_until
from tests.support.web.browser import ENTER, TAB, Browser, chromium
from tests.support.web.dashboard import POLL_INTERVAL, Dashboard

WITH_TOKEN = f"#token={TOKEN.replace(' ', '%20')}"
FIRST = '.tile[data-worker="slow-1"]'
DRAIN = '[data-action="drain"]'
IS_IN_VIEW = """const box = document.querySelector(arguments[0]).getBoundingClientRect();
    const found = document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2);
    return found?.matches(arguments[0]) ?? false"""
RESTART = '[data-action="restart"]'
TWO_POOLS = """
[[pool]]
name = "slow"
handler = "stuck:slow"
workers = 2
[[pool]]
name = "other"
handler = "other:handle"
workers = 1
routes = ["other"]
"""
STUCK = """
import os, time
while os.path.exists("gate"):
    time.sleep(0.01)

def slow(request):
    while os.path.exists(f"stuck-{os.getpid()}"):
        time.sleep(0.01)
    return os.getpid()
"""


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with chromium(tmp_path_factory.mktemp("profile")) as browser:
        yield browser


@pytest.fixture(scope="module")
def cluster() -> Iterator[FakeCluster]:
    """It has 60 workers, and 45 of its 160 lanes are in use."""
    plain = [worker(f"slow-{number}") for number in range(1, 41)]
    plain[6]["errors"] = 12
    with_lanes = [
        worker(f"lanes-{number}", "busy", concurrency=8, running=3 if number <= 5 else 2)
        for number in range(1, 21)
    ]
    with FakeCluster(*plain, *with_lanes) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def dashboard(cluster: FakeCluster) -> Iterator[Dashboard]:
    with Dashboard(cluster.name, TOKEN, constants={POLL_INTERVAL: 1.0}) as dashboard:
        yield dashboard


@pytest.fixture
def page(browser: Browser, dashboard: Dashboard, cluster: FakeCluster) -> Iterator[Browser]:
    before = cluster.status
    browser.open(dashboard.url)
    # The dashboard may still show what the previous test has changed.
    wait_until(lambda: browser.count('.tile:is([data-state="idle"], [data-state="busy"])') == 60)
    yield browser
    browser.run("sessionStorage.clear()")
    browser.open("about:blank")
    cluster.change(lambda status: status.update(before))
    assert [one for one in browser.complaints() if "Uncaught" in one] == []


def tone(page: Browser, selector: str) -> str | None:
    return page.find(selector).get_attribute("data-tone")


def focused(page: Browser) -> str:
    return str(page.run("const one = document.activeElement; return one.id || one.innerText"))


def test_a_real_cluster_shows_how_a_restart_ends_and_that_no_worker_is_left(
    browser: Browser, tmp_path: Path
) -> None:
    handler = tmp_path / "edited.py"
    handler.write_text("def slow(request):\n    return 1\n")
    host = f"127.0.0.1:{free_port()}"
    options = ("-w", "1", "--no-restart", "--dashboard", host, "--dashboard-admin", *LONG_TIMEOUTS)
    with LaunchedCluster("edited:slow", *options, cwd=tmp_path) as cluster:
        token = Path(cluster.wait_for_log("its buttons").split()[-1]).read_text().strip()
        browser.open(f"http://{host}/#token={token}")
        browser.wait_for_text("#cluster-state", "running")
        browser.click(FIRST)
        browser.click('[data-action="restart"]')
        browser.wait_for_text("#worker-result", "slow-1: ")
        assert tone(browser, "#worker-result") == "green"

        handler.write_text("raise ValueError('the model is missing')\n")
        browser.click('[data-action="restart"]')
        browser.wait_for_text("#worker-result", "be restarted (ValueError: the model is missing)")
        assert tone(browser, "#worker-result") == "red"

        os.kill(cluster.worker("slow-1")["pid"], signal.SIGKILL)
        browser.wait_for_text("#cluster-state", "no worker is left")
        assert browser.text("#cluster-state") == "no worker is left"
        assert tone(browser, "#cluster-state") == "red"
        browser.open("about:blank")


def test_a_real_cluster_shows_the_result_for_the_worker_that_is_meant(
    browser: Browser, tmp_path: Path
) -> None:
    def restart(name: str) -> None:
        assert command_here("restart", name, "--name", cluster.name).returncode == 0

    def restart_by_button() -> None:
        browser.click(RESTART)
        browser.wait_for_text("#worker-result", "will be replaced")

    (tmp_path / "stuck.py").write_text(STUCK)
    (tmp_path / "other.py").write_text("def handle(request):\n    return 1\n")
    (tmp_path / "cluster.toml").write_text(TWO_POOLS)
    gate, host = tmp_path / "gate", f"127.0.0.1:{free_port()}"
    options = ("--config", "cluster.toml", "--dashboard", host, "--dashboard-admin", *LONG_TIMEOUTS)
    with LaunchedCluster(*options, cwd=tmp_path) as cluster, Client(cluster.address) as client:
        token = Path(cluster.wait_for_log("its buttons").split()[-1]).read_text().strip()
        cluster.wait_for_workers(3)
        browser.open(f"http://{host}/#token={token}")
        browser.click(FIRST)
        stuck = cluster.worker("slow-1")["pid"]
        for name in ("slow-1", "slow-2"):
            (tmp_path / f"stuck-{cluster.worker(name)['pid']}").touch()
        for _ in range(2):
            client.submit(1)
        wait_until(lambda: cluster.worker("slow-1")["request"])

        # Another pool cannot start, while the stuck worker's new process waits at the gate.
        (tmp_path / "other.py").write_text("raise ValueError('the model is missing')\n")
        gate.touch()
        restart_by_button()
        restart("other-1")
        browser.wait_for_text("#feed", "cannot be restarted")
        assert "will be replaced" in browser.text("#worker-result")
        gate.unlink()
        browser.wait_for_text("#worker-result", "slow-1: replaced")

        browser.wait_for_text("#worker-why", f"old process {stuck}")
        healthy = cluster.worker("slow-1")["pid"]
        browser.click("#worker-kill")
        question = f"Kill the old process of slow-1 (pid {stuck})?"
        assert browser.text("#worker-confirm-text") == question
        # The command means the same process, so the button finds it gone and must kill no other.
        killed = command_here("kill", "slow-1", "--name", cluster.name)
        assert f"(pid {stuck}) is killed" in killed.stdout
        wait_until(lambda: not cluster.worker("slow-1")["old_pids"])
        browser.click("#worker-confirm-yes")
        browser.wait_for_text("#worker-result", f"(pid {stuck}) has ended already")
        assert cluster.worker("slow-1")["pid"] == healthy

        # A restart that still waits for its turn is cancelled by the other pool's failure.
        gate.touch()
        restart("slow-2")
        restart_by_button()
        restart("other-1")
        browser.wait_for_text("#worker-result", "The restart of slow-1 is cancelled. other-1: ")
        gate.unlink()

        for mark in tmp_path.glob("stuck-*"):
            mark.unlink()
        assert browser.count("#counts-since[hidden]") == 1
        killed_at = datetime.now().replace(microsecond=0)
        os.kill(cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)
        wait_until(lambda: browser.count("#counts-since[hidden]") == 0, what="the note")
        started_at = datetime.fromisoformat(cluster.look()["cluster"]["balancer_started_at"])
        assert started_at >= killed_at.astimezone()
        browser.wait_for_text("#counts-since", f"{started_at.astimezone():%H:%M:%S}")
        browser.open("about:blank")


def test_the_header_names_a_pool_without_workers(page: Browser, cluster: FakeCluster) -> None:
    for number in range(1, 21):
        cluster.set_worker(f"lanes-{number}", state="failed")
    page.wait_for_text("#cluster-state", "no worker is left in lanes")
    assert tone(page, "#cluster-state") == "amber"
    summary = " ".join(page.text("#workers-summary").split())
    assert summary == "60 workers · 40 idle · 20 failed"


def test_the_load_and_the_errors_of_many_workers_show(page: Browser) -> None:
    page.wait_for_text('[aria-label="Pool lanes"] .pool-head', "45 of 160 lanes in use")
    assert "3 of 8" in page.text('[data-worker="lanes-1"]')
    assert "12 errors" in page.text('[data-worker="slow-7"]')
    assert "error" not in page.text(FIRST)


def test_an_open_tab_takes_a_token_from_its_address(page: Browser, dashboard: Dashboard) -> None:
    page.click(FIRST)
    page.open(dashboard.url + WITH_TOKEN)
    page.click(DRAIN)
    page.wait_for_text("#worker-result", "slow-1 takes nothing new")
    assert page.driver.current_url == dashboard.url


@pytest.mark.parametrize("token", ["abc%", "%E2%82%AC"])
def test_a_malformed_token_is_refused(page: Browser, dashboard: Dashboard, token: str) -> None:
    page.open("about:blank")
    page.open(f"{dashboard.url}#token={token}")
    page.click(FIRST)
    page.click(DRAIN)
    page.wait_for_text("#worker-result", "wrong token")
    assert page.driver.current_url == dashboard.url


def test_a_button_works_with_six_tabs_and_each_tab_stays_current(
    page: Browser, dashboard: Dashboard, cluster: FakeCluster
) -> None:
    first = page.driver.current_window_handle
    try:
        for _ in range(5):
            # Windows, unlike tabs, are all visible at once.
            page.driver.switch_to.new_window("window")
            page.open(dashboard.url + WITH_TOKEN)
            page.wait_for_text(FIRST, "idle")
        page.click(FIRST)
        page.click(DRAIN)
        page.wait_for_text("#worker-result", "slow-1 takes nothing new")
        page.driver.switch_to.window(first)
        page.wait_for_text(FIRST, "drained")
    finally:
        for other in set(page.driver.window_handles) - {first}:
            page.driver.switch_to.window(other)
            page.driver.close()
        page.driver.switch_to.window(first)
    cluster.emit(event("the other tabs are closed"))
    page.wait_for_text("#feed", "the other tabs are closed")
    assert page.text("#feed").count("the other tabs are closed") == 1


def test_a_lost_connection_shows_in_the_dialog_and_far_down_on_a_phone(
    page: Browser, cluster: FakeCluster
) -> None:
    with page.at_width(390):
        with Dashboard(cluster.name, TOKEN) as ending:
            page.open(ending.url + WITH_TOKEN)
            page.click(FIRST)
            page.wait_for_text("#worker-state", "idle")
        page.click(DRAIN)
        page.wait_for_text("#worker-result", "The dashboard does not answer.")
        page.wait_for_text("#worker-state", "unknown")
        assert tone(page, "#worker-state") == "grey"
        assert page.run(IS_IN_VIEW, "#worker-trouble")
        page.click("#worker-close")
        page.click(FIRST)  # It asks for the worker's history, which must raise no error.
        page.click("#worker-close")
        assert page.run("scrollTo(0, 1e5); return scrollY") > 500
        assert page.run(IS_IN_VIEW, "#trouble")


def test_a_link_skips_the_workers(page: Browser) -> None:
    page.press(TAB)
    assert page.run(IS_IN_VIEW, ".skip")
    page.press(ENTER)
    wait_until(lambda: focused(page) == "feed", what="the focus on the events")


def test_the_focus_stays_with_the_buttons(page: Browser) -> None:
    page.click(FIRST)
    page.press(TAB, TOKEN, ENTER)
    assert focused(page) == "worker-actions"
    page.press(TAB, ENTER)
    page.wait_for_text("#worker-result", "takes nothing new")
    assert focused(page) == "Drain"
    page.press(TAB, TAB, TAB, ENTER)
    assert focused(page) == "worker-confirm-no"
    page.press(ENTER)
    assert focused(page) == "worker-kill"
    page.press(ENTER)
    page.click("#worker-confirm-yes")
    page.wait_for_text("#worker-result", "is killed")
    assert focused(page) == "worker-kill"
    page.press(TAB, ENTER)
    assert focused(page) == "token"


def test_a_tile_keeps_the_focus_when_an_earlier_one_goes(
    page: Browser, cluster: FakeCluster
) -> None:
    page.run("document.querySelector('[data-worker=slow-3]').focus()")
    cluster.change(lambda status: status["workers"].pop(1))
    wait_until(lambda: page.count(".tile") == 59, what="59 tiles")
    assert focused(page).startswith("slow-3\n")
