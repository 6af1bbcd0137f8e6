"""A worker's death stays in sight of every watcher, however many requests are declined."""

import json
import os
import signal

import pytest

from balancer.launcher.console import EVENTS_MAX
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.fakes.fake_cluster import FakeCluster, event, worker
from tests.support.ports import free_port
from tests.support.waiting import wait_until
from tests.support.web.browser import chromium
from tests.support.web.dashboard import POLL_INTERVAL, Dashboard
from tests.support.web.gateway import pid_of

DEATH = "killed by SIGKILL after"
MANY = EVENTS_MAX + 100
"""More than any limit on events about requests."""


@pytest.fixture(scope="module")
def page(tmp_path_factory):
    with chromium(tmp_path_factory.mktemp("profile")) as browser:
        yield browser


def point_at(page, selector):
    from selenium.webdriver import ActionChains

    ActionChains(page.driver, duration=0).move_to_element(page.find(selector)).perform()


@pytest.mark.parametrize("is_pointed_at", [False, True])
def test_a_death_stays_on_the_page_after_a_burst_of_events_about_requests(page, is_pointed_at):
    with (
        FakeCluster(worker("slow-1")) as cluster,
        Dashboard(cluster.name, constants={POLL_INTERVAL: 1.0}) as dashboard,
    ):
        cluster.emit(*[event(f"the start {number}") for number in range(10)])
        page.open(dashboard.url)
        page.wait_for_text(".tile", "slow-1")
        page.wait_for_text("#feed", "the start 9")
        point_at(page, "#feed" if is_pointed_at else "#cluster-name")
        about = {"worker": "slow-1", "event": "try_failed"}
        requests = [event(f"request {number}", **about) for number in range(MANY)]
        cluster.emit(event(DEATH, worker="slow-1", event="died"), *requests, event("the end"))
        if is_pointed_at:
            page.wait_for_text("#feed-more", "502 new")
            cluster.emit(*requests, event("the end"))
            page.wait_for_text("#feed-more", "503 new")
            assert page.count("#feed li") == 10
            point_at(page, "#cluster-name")
        page.wait_for_text("#feed", "the end")
        cluster.emit(*requests, event("the last request", **about))
        page.wait_for_text("#feed", "the last request")
        assert page.text("#feed").count(DEATH) == 1
        assert page.count("#feed .of-request") == 500
        page.click(".tile")
        page.wait_for_text("#worker-events", DEATH)


def test_new_events_are_held_back_while_the_list_is_scrolled_down(page):
    scroll_down = """const list = document.querySelector("#feed");
        list.addEventListener("scroll", () => arguments[0]());
        list.scrollTop = 200;"""
    with (
        FakeCluster(worker("slow-1")) as cluster,
        Dashboard(cluster.name, constants={POLL_INTERVAL: 1.0}) as dashboard,
    ):
        cluster.emit(*[event(f"line {number}") for number in range(100)])
        page.open(dashboard.url)
        point_at(page, "#cluster-name")
        page.wait_for_text("#feed", "line 99")
        page.run_and_wait(scroll_down)
        cluster.emit(event(DEATH))
        page.wait_for_text("#feed-more", "1 new")
        page.click("#feed-more")
        page.wait_for_text("#feed", DEATH)


@pytest.mark.exhaustive  # the rate limit on events makes it take about 25 s
def test_a_real_death_outlasts_declined_requests_and_a_restart_of_the_dashboard(page):
    host = f"127.0.0.1:{free_port()}"
    options = ("--dashboard", host, *LONG_TIMEOUTS)
    with (
        LaunchedCluster("workers.demo:server1", "workers.demo:server2", *options) as cluster,
        asker(cluster.address) as client,
    ):

        def latest_events(*words):
            done = command_here("events", "--no-follow", "--json", "--name", cluster.name, *words)
            return [json.loads(line)["event"] for line in done.stdout.splitlines()]

        def has_declined_many():
            client.ask_at_once(20, "world")
            latest = latest_events("--last", str(EVENTS_MAX))
            return "died" not in latest and "ready" not in latest

        cluster.wait_for_log(f"on http://{host}/")
        page.open(f"http://{host}/")
        page.wait_for_text("#feed", "ready after")
        point_at(page, "#feed")
        os.kill(cluster.worker("server1-1")["pid"], signal.SIGKILL)
        cluster.wait_for_log("back after")
        wait_until(has_declined_many)
        assert DEATH not in page.text("#feed"), "the list has moved under the pointer"
        point_at(page, "#cluster-name")
        page.wait_for_text("#feed", DEATH)
        assert "died" in latest_events()
        assert len(latest_events("--last", "10")) == 10

        pid = pid_of(cluster, "balancer.web.dashboard")
        page.run("document.querySelector('#feed').replaceChildren()")
        os.kill(pid, signal.SIGKILL)
        page.wait_for_text("#feed", "back after")
        page.click('.tile[data-worker="server1-1"]')
        page.wait_for_text("#worker-events", DEATH)
        deaths = [line for line in page.text("#feed").splitlines() if line.startswith(DEATH)]
        assert len(deaths) == 1
