"""The page in a real browser: what people see and do, and that foreign pages can do neither."""

import re
import threading
from collections.abc import Callable, Iterator
from copy import deepcopy
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.support.fakes.fake_cluster import FakeCluster, event
from tests.support.fixtures.dashboard import TOKEN
from tests.support.waiting import wait_until
from tests.support.web.browser import ENTER, ESCAPE, Browser, chromium
from tests.support.web.dashboard import POLL_INTERVAL, Dashboard, Reader

FOREIGN = """
const [url, token, done] = arguments;
(async () => {
  const found = {};
  for (const path of ["status.json", "metrics", "stream", "worker/slow-1.json"]) {
    try { found[path] = await (await fetch(url + path)).text(); }
    catch { found[path] = "refused"; }
    try { found[path] += (await fetch(url + path, {mode: "no-cors"})).type; }
    catch { found[path] += " refused"; }
  }
  const headers = {"Content-Type": "application/json", Authorization: "Bearer " + token};
  const body = JSON.stringify({worker: "slow-1"});
  for (const [name, how] of Object.entries({
    json: {method: "POST", headers, body},
    blind: {method: "POST", mode: "no-cors", body},
  })) {
    try { found[name] = (await fetch(url + "admin/kill", how)).type; }
    catch { found[name] = "refused"; }
  }
  const frame = document.createElement("iframe");
  frame.src = url;
  await new Promise((resolve) => { frame.onload = resolve; document.body.append(frame); });
  found.frame = frame.contentDocument === null ? "opaque" : "readable";
  const form = document.createElement("form");
  Object.assign(form, {method: "POST", action: url + "admin/kill", enctype: "text/plain"});
  form.target = "elsewhere";
  document.body.append(form);
  form.submit();
  done(found);
})();
"""
DRAW_SPARSE_CHARTS = """
const done = arguments[0];
const script = document.querySelector("script[type=module]").src;
import(new URL("charts.js", script)).then(({ Charts }) => {
  for (const figure of document.querySelectorAll(".chart")) figure.replaceChildren();
  const points = [[200, 1], [201, 30000], [202, 1]].map(([at, ms]) => (
    {at, p50_ms: ms, p99_ms: ms, answers_per_s: 1, failovers_per_s: 0, by_status_per_s: {}}
  ));
  const charts = new Charts();
  const all = (selector) => [...document.querySelectorAll(selector)];
  charts.begin(points, []);
  charts.add(null, 230);
  const earlyTicks = all("#latency .tick").map((tick) => tick.textContent);
  const earlyLegends = all(".death-legend").filter((legend) => !legend.hidden).length;
  charts.begin(points, [{event: "died", time: 201000}]);
  charts.add(null, 450);
  done({
    earlyTicks,
    earlyLegends,
    ticks: all("#latency .tick").map((tick) => tick.getBBox().x),
    dots: all("#latency .dot").map((path) => path.getAttribute("d")),
    edges: all(".chart svg").map((svg) => svg.getBoundingClientRect().left),
  });
});
"""


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with chromium(tmp_path_factory.mktemp("profile")) as browser:
        yield browser


@pytest.fixture(scope="module")
def dashboard(cluster: FakeCluster) -> Iterator[Dashboard]:
    """It polls as seldom as the product does, because the browser draws each status."""
    with Dashboard(cluster.name, TOKEN, constants={POLL_INTERVAL: 1.0}) as dashboard:
        dashboard.wait_for_status()
        yield dashboard


@pytest.fixture
def page(browser: Browser, dashboard: Dashboard) -> Iterator[Browser]:
    """The page, freshly opened; in the end the browser must have nothing to complain of."""
    browser.complaints()
    browser.open(dashboard.url)
    wait_until(lambda: browser.count(".tile") == 4, what="four tiles")
    yield browser
    assert browser.complaints() == []
    browser.run("sessionStorage.clear()")


@pytest.fixture
def set_state(cluster: FakeCluster) -> Iterator[Callable[..., None]]:
    """Have something become of a worker, in this cluster by a word."""

    def set_state(name: str, state: str, **fields: object) -> None:
        cluster.set_worker(name, state=state, **fields)
        cluster.emit(event(f"is {state} now", name, "warning", worker=name, event="died"))

    yield set_state
    for one in cluster.status["workers"]:
        cluster.set_worker(one["name"], state="idle", why="", request=None, request_age_ms=None)


def tile(name: str) -> str:
    return f'.tile[data-worker="{name}"]'


def test_the_cluster_is_drawn(page: Browser, cluster: FakeCluster) -> None:
    assert page.text("#cluster-name") == cluster.name
    page.wait_for_text("#cluster-state", "running")
    assert page.count(".pool") == 2
    assert "1 of 1 in rotation" in page.text('[aria-label="Pool quick"]')
    page.wait_for_text(tile("slow-1"), "idle")
    assert "of at most 1,024" in page.text("#queue-limit")
    assert page.text("#frontend-address") == "tcp://127.0.0.1:5555"


DRAW_SERVICE = """
const done = arguments[arguments.length - 1];
Promise.all([import("./page/cluster.js"), fetch("status.json").then((one) => one.json())]).then(
  ([{ drawCluster }, status]) => {
    status.cluster.app_url = "http://127.0.0.1:8000";
    status.http_errors = { 413: 2 };
    status.totals.by_status = { 200: 30, 503: 4 };
    status.totals.calls = { by_status: { 200: 20, 503: 4 } };
    drawCluster({ status, answers: true }, null);
    done(document.getElementById("frontend-title").parentElement.innerText);
  },
);
"""


def test_an_application_is_drawn_with_its_url_and_without_its_calls(page: Browser) -> None:
    assert " ".join(page.run_and_wait(DRAW_SERVICE).split()).split("answers/s, last 15 s ") == [
        "Frontend http://127.0.0.1:8000 \N{EN DASH}",
        "200 10 413 from the gateway 2 calls to functions 24 calls that failed 4",
    ]


@pytest.mark.parametrize("width", [400, 1366])
def test_the_charts_of_a_few_requests_are_readable(page: Browser, width: int) -> None:
    with page.at_width(width):
        found = page.run_and_wait(DRAW_SPARSE_CHARTS)
    assert [path.count("M") for path in found["dots"]] == [3, 3], "the dots are joined"
    assert min(found["ticks"]) >= 0, "a label is cut off"
    assert len(set(found["edges"])) == 1
    assert "\N{MINUS SIGN}1 min" in found["earlyTicks"], "30 s of points get a longer axis"
    assert found["earlyLegends"] == 0, "there is a legend without a triangle"
    assert "a process died" in page.text("#latency")


def test_a_change_of_state_is_seen(page: Browser, set_state: Callable[..., None]) -> None:
    set_state("slow-3", "down", why="killed by SIGKILL")
    page.wait_for_text(tile("slow-3"), "down")
    assert "killed by SIGKILL" in page.text(tile("slow-3"))
    assert page.find(tile("slow-3")).get_attribute("data-tone") == "red"
    page.wait_for_text("#said", "slow-3 is down")
    page.wait_for_text("#feed li:first-child", "is down now")
    for state in ("overdue", "idle"):
        set_state("slow-3", state)
        page.wait_for_text(tile("slow-3"), state)


def test_a_busy_tile_shows_its_request_and_a_growing_age(
    page: Browser, set_state: Callable[..., None]
) -> None:
    set_state("slow-2", "busy", request="7f3a-12", request_age_ms=12_000.0)
    page.wait_for_text(tile("slow-2"), "7f3a-12")

    def is_older_than_the_status_says():
        age = re.fullmatch(r"(\d+\.\d)\ss", page.text(f"{tile('slow-2')} .age"))
        return age and 12.0 < float(age[1]) < 60.0

    wait_until(is_older_than_the_status_says)


def test_memory_is_on_the_tile_and_in_the_dialog(
    page: Browser, set_state: Callable[..., None]
) -> None:
    set_state("slow-3", "idle", own_memory_bytes=35 << 20, shared_memory_bytes=1536 << 20)
    page.wait_for_text(tile("slow-3"), "35 MiB own")
    assert "1.5 GiB shared" in page.text(tile("slow-3"))
    assert "shared" not in page.text(tile("slow-1"))
    page.click(tile("slow-3"))
    page.wait_for_text("#worker-figures", "own memory\n35 MiB\nshared memory\n1.5 GiB")


def test_a_worker_with_concurrency_shows_how_many_requests_it_holds(
    page: Browser, set_state: Callable[..., None]
) -> None:
    held = {"request": "7f3a-1, 7f3a-2, 7f3a-3, 9 more", "request_age_ms": 10.0}
    set_state("slow-3", "busy", running=12, concurrency=64, **held)
    page.wait_for_text(tile("slow-3"), "12 of 64 requests")
    assert " of " not in page.text(tile("slow-1"))
    page.click(tile("slow-3"))
    page.wait_for_text("#worker-figures", "running\n12 of 64")


def test_text_is_never_markup(page: Browser, cluster: FakeCluster) -> None:
    text = "<img src=x onerror=document.title='bad'><b>bold</b>"
    cluster.set_worker("slow-1", why=text)
    cluster.emit(event(text, source=text, worker="slow-1"))
    page.wait_for_text(tile("slow-1"), text)
    page.wait_for_text("#feed li:first-child", text)
    page.click(tile("slow-1"))
    page.wait_for_text("#worker-events", text)
    assert page.count("main img, main b b, dialog img") == 0
    cluster.set_worker("slow-1", why="")


def test_the_feed_shows_warnings_only_if_asked_to(page: Browser, cluster: FakeCluster) -> None:
    cluster.emit(event("all is well"))
    cluster.emit(event("all is not well", level="warning"))
    page.wait_for_text("#feed", "all is not well")
    page.click("#feed-warnings")
    assert "all is well" not in page.text("#feed")
    assert "all is not well" in page.text("#feed")


def test_a_worker_by_keyboard_alone(page: Browser, cluster: FakeCluster) -> None:
    cluster.emit(event("its own line", worker="slow-1"))
    stack = "hangs:\n  File model.py, line 3"
    cluster.emit(event(stack, worker="slow-1", event="stack"))
    page.run("document.querySelector(arguments[0]).focus()", tile("slow-1"))
    page.driver.switch_to.active_element.send_keys(ENTER)
    page.wait_for_text("#worker-name", "slow-1")
    page.wait_for_text("#worker-events", "its own line")
    page.wait_for_text("#worker-stack", "File model.py, line 3")
    page.driver.switch_to.active_element.send_keys(ESCAPE)
    wait_until(lambda: page.count("dialog[open]") == 0, what="the end of the dialog")
    focused = page.run("return document.activeElement.dataset.worker")
    assert focused == "slow-1"


def test_only_a_click_outside_closes_the_dialog_and_an_open_stack_stays(
    page: Browser, cluster: FakeCluster
) -> None:
    cluster.emit(event("hangs:\n  File model.py, line 4", worker="quick-1"))
    page.click(tile("quick-1"))
    page.click("#worker-events summary")
    cluster.emit(event("a later line", worker="quick-1"))
    page.wait_for_text("#worker-events li:first-child", "a later line")
    assert "model.py, line 4" in page.text("#worker-events")
    margin, outside = page.corner("dialog"), (5, 5)
    for start, end in ((margin, margin), (page.corner("#worker-name"), margin), (margin, outside)):
        page.drag(start, end)
        assert page.count("dialog[open]") == 1
    page.drag(outside, outside)
    assert page.count("dialog[open]") == 0


def test_a_double_click_makes_one_restart(page: Browser, cluster: FakeCluster) -> None:
    page.click(tile("slow-1"))
    page.find("#token").send_keys(TOKEN, ENTER)
    # With a result shown already, the next one does not move the button.
    page.click('[data-action="ready"]')
    page.wait_for_text("#worker-result", "in rotation")
    # Count in the page, where no request can still be on its way.
    page.run("""const send = fetch;
        window.sent = [];
        window.fetch = (url, how) => (sent.push(url), send(url, how));""")
    button = page.corner('[data-action="restart"]')
    page.drag(button, button, clicks=2)
    page.wait_for_text("#worker-result", "slow-1 is replaced")
    assert page.run("return sent").count("admin/restart") == 1


DRAW_RATE = """
const [state, done] = arguments;
const tabs = new BroadcastChannel("/stream");
const rates = () => [...document.querySelectorAll("#frontend-rate, #throughput [data-line=main] b")]
  .map((one) => one.textContent);
new MutationObserver(() => done(rates()))
  .observe(document.getElementById("frontend-rate"), { childList: true });
tabs.postMessage({ rank: 2 * Date.now(), kind: "state", data: JSON.stringify(state) });
"""


def test_the_rate_is_the_mean_and_not_that_of_the_last_second(
    page: Browser, dashboard: Dashboard
) -> None:
    """The page gets the state as if from another tab."""
    page.wait_for_text("#frontend-rate", "0")
    with Reader(dashboard) as reader:
        state = reader.wait_for("state")
    state["point"] = state["latest"] | {"answers_per_s": 1.0}
    state["latest"]["answers_per_s"] = 1 / 3
    assert page.run_and_wait(DRAW_RATE, state) == ["0.3", "0.3"]


def test_an_operator_with_a_token_drains_and_kills(
    page: Browser, dashboard: Dashboard, cluster: FakeCluster
) -> None:
    page.open(f"{dashboard.url}#token={TOKEN.replace(' ', '%20')}")
    page.driver.refresh()
    wait_until(lambda: page.count(".tile") == 4, what="four tiles")
    assert page.driver.current_url == dashboard.url, "the token is not left in the address"
    page.click(tile("slow-1"))
    before = len(cluster.asked_for("kill"))
    page.click('[data-action="drain"]')
    page.wait_for_text("#worker-result", "slow-1 takes nothing new")
    assert cluster.asked_for("drain")[-1] == {"op": "drain", "worker": "slow-1", "by": "dashboard"}
    page.wait_for_text("#worker-state", "drained")
    page.click('[data-action="drain"]')
    page.wait_for_text("#worker-result", "(no change)")
    page.click('[data-action="kill"]')
    page.wait_for_text("#worker-confirm-text", "Kill slow-1")
    assert len(cluster.asked_for("kill")) == before, "not before it is confirmed"
    page.click("#worker-confirm-yes")
    page.wait_for_text("#worker-result", "slow-1 is killed")
    page.click('[data-action="ready"]')
    page.wait_for_text("#worker-result", "slow-1 is in rotation again")


def test_a_wrong_token_is_reported_and_asked_for_again(page: Browser) -> None:
    page.click(tile("slow-1"))
    page.find("#token").send_keys("wrong", ENTER)
    page.click('[data-action="restart"]')
    page.wait_for_text("#worker-result", "wrong token")
    page.find("#token").send_keys(TOKEN, ENTER)
    assert page.text("#worker-result") == ""
    assert [one for one in page.complaints() if "401" not in one] == []


def test_without_a_token_there_are_no_buttons(browser: Browser, cluster: FakeCluster) -> None:
    with Dashboard(cluster.name) as dashboard:
        browser.open(dashboard.url)
        wait_until(lambda: browser.count(".tile") == 4, what="four tiles")
        browser.click(tile("slow-1"))
        browser.wait_for_text("#worker-name", "slow-1")
        assert not browser.find("#worker-admin").is_displayed()
        # Else the end of this dashboard would be a complaint in the next test.
        browser.open("about:blank")


def test_the_page_reports_a_cluster_that_does_not_answer_and_recovers_with_it(
    page: Browser, cluster: FakeCluster
) -> None:
    page.click(tile("slow-1"))
    page.find("#token").send_keys(TOKEN, ENTER)
    cluster.stop()
    page.wait_for_text("#trouble", "The cluster does not answer.")
    assert page.count(".tile") == 4
    page.click('[data-action="drain"]')
    page.wait_for_text("#worker-result", "the cluster does not answer")
    cluster.start()
    wait_until(lambda: page.text("#trouble") == "", what="the end of the trouble")
    assert page.text("#worker-result") == ""
    assert [one for one in page.complaints() if "503" not in one] == []
    page.wait_for_text("#cluster-state", "running")


def test_without_the_balancer_no_counter_of_a_worker_is_shown(
    page: Browser, cluster: FakeCluster
) -> None:
    before = deepcopy(cluster.status)
    unknown = [one | {"state": "unknown", "served": 0} for one in before["workers"]]
    cluster.change(lambda status: status.update(workers=unknown, pools=[], totals={}))
    try:
        page.wait_for_text(tile("slow-1"), "unknown")
        assert "\N{EN DASH} served" in page.text(tile("slow-1"))
        assert "in rotation" not in page.text('[aria-label="Pool quick"]')
    finally:
        cluster.change(lambda status: status.update(before))
    page.wait_for_text("#cluster-state", "running")


def test_a_long_name_is_shown_whole_and_a_death_with_a_batch_counts_once(
    page: Browser, cluster: FakeCluster
):
    name, before = "sentence_embeddings_multilingual-12", deepcopy(cluster.status)

    def add_one_that_died_with_a_batch(status: dict) -> None:
        status["workers"].append({**before["workers"][0], "name": name, "died": 1})
        for pool in status["pools"]:
            pool["tries"]["died"] = 16

    cluster.change(add_one_that_died_with_a_batch)
    page.wait_for_text('[aria-label="Pool slow"] .pool-head', " 1 died")
    label = page.find(f"{tile(name)} .name")
    assert label.get_property("scrollWidth") <= label.get_property("clientWidth")
    cluster.change(lambda status: status.update(before))
    wait_until(lambda: page.count(".tile") == 4, what="four tiles")


def test_the_page_does_not_scroll_sideways_on_a_phone(page: Browser, cluster: FakeCluster) -> None:
    name = "a-name-without-any-place-to-break-it-which-is-longer-than-the-screen" * 2
    before = cluster.status["workers"]
    cluster.change(lambda status: status["workers"].append({**before[0], "name": name}))
    wait_until(lambda: page.count(".tile") == 5, what="five tiles")
    phone = {"width": 390, "height": 844, "deviceScaleFactor": 2, "mobile": True}
    page.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", phone)
    assert page.run("return document.documentElement.scrollWidth") == 390
    page.click(tile("slow-1"))
    page.wait_for_text("#worker-name", "slow-1")
    assert page.run("return document.querySelector('dialog').scrollWidth") <= 390
    page.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    cluster.change(lambda status: status.update(workers=before))
    wait_until(lambda: page.count(".tile") == 4, what="four tiles")


# --- foreign pages -----------------------------------------------------------------------------


@pytest.fixture
def foreign_url(tmp_path: Path) -> Iterator[str]:
    """Another site, on this machine too."""
    (tmp_path / "index.html").write_text("<!doctype html><title>foreign</title>")

    class Quiet(SimpleHTTPRequestHandler):
        def log_message(self, *_: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), partial(Quiet, directory=str(tmp_path)))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}/"
    server.shutdown()
    server.server_close()


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_a_foreign_page_can_neither_read_nor_act(
    browser: Browser, dashboard: Dashboard, cluster: FakeCluster, foreign_url: str, host: str
) -> None:
    """It may even know the token. One is of the same site, one of another."""
    browser.open(foreign_url.replace("127.0.0.1", host))
    before = len(cluster.asked_for("kill"))
    found = browser.run_and_wait(FOREIGN, dashboard.url, TOKEN)
    refused = "refused refused"
    assert found == {
        "status.json": refused,
        "metrics": refused,
        "stream": refused,
        "worker/slow-1.json": refused,
        "json": "refused",
        "blind": "refused",
        "frame": "opaque",
    }
    assert len(cluster.asked_for("kill")) == before
    browser.driver.switch_to.frame(0)
    assert browser.count(".tile") == 0, "not even drawn in a frame"
    browser.driver.switch_to.default_content()
    browser.complaints()


def test_errors_show_at_their_worker_and_do_not_lengthen_the_page(page, cluster) -> None:
    cluster.set_worker("slow-2", served=900, errors=600)
    page.wait_for_text(tile("slow-2"), "600 errors")
    cluster.emit(*(event(f"error {number}", level="error") for number in range(80)))
    wait_until(lambda: page.run("return document.body.textContent.includes('error 79')"))
    for width in (390, 1200):
        with page.at_width(width):
            assert page.run("return document.documentElement.scrollHeight") < 3000
    cluster.set_worker("slow-2", errors=0)


def test_an_old_process_that_still_works_is_shown(
    page: Browser, set_state: Callable[..., None]
) -> None:
    set_state("slow-3", "idle", old_pids=[4242])
    page.wait_for_text("#pools", "1 old process still busy")
    page.wait_for_text(tile("slow-3"), "old process 4242 is still busy")
    page.click(tile("slow-3"))
    page.wait_for_text("#worker-why", "old process 4242 is still busy")
