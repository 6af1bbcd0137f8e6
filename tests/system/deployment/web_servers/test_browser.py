"""The page of a real cluster with TLS and a token, in a real browser."""

from pathlib import Path

from tests.support.clients import asker
from tests.support.fixtures.secured_cluster import TOKEN, SecuredCluster
from tests.support.waiting import wait_until
from tests.support.web.browser import chromium

TILE = '.tile[data-worker="work-1"]'


def test_a_person_sees_a_death_and_drains_a_worker(tmp_path):
    with (
        chromium(tmp_path / "profile") as page,
        SecuredCluster(tmp_path, "tests.support.handlers.jobs:work") as cluster,
        asker(cluster.address) as client,
    ):
        host = f"127.0.0.1:{cluster.ports['dashboard']}"
        admin_token = Path(cluster.wait_for_log("its buttons").split()[-1]).read_text().strip()
        page.driver.execute_cdp_cmd("Security.setIgnoreCertificateErrors", {"ignore": True})
        page.open(f"https://ann:{TOKEN}@{host}/status.json")
        page.open(f"https://{host}/#token={admin_token}")
        page.wait_for_text(TILE, "idle")
        assert client.ask({"do": "crash", "tries": 1}).status == 200
        page.wait_for_text(TILE, "↻ 1")
        page.wait_for_text("#feed", "lost work-1, which died after")
        page.wait_for_text("#feed", "attempt 2 after work-1 died")
        page.click(TILE)
        page.click('[data-action="drain"]')
        page.wait_for_text("#worker-result", "then stops")
        page.wait_for_text("#worker-state", "drained")
        assert "by dashboard" in cluster.wait_for_log("drain: draining work-1")
        wait_until(lambda: cluster.worker("work-1")["pid"] is None)
        page.click('[data-action="ready"]')
        page.wait_for_text("#worker-result", "work-1 is starting")
        cluster.wait_for_workers(1)
        # The browser asks for an icon for status.json.
        assert [one for one in page.complaints() if "favicon.ico" not in one] == []
