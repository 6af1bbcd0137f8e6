"""The log, the status, the metrics and the dashboard agree with the manual's table."""

import re
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.http import HttpClient
from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.ports import free_port
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S, sample_until, wait_until

pytestmark = pytest.mark.real_limits

HANDLER = "tests.system.monitoring.ending_jobs:work"
HARD = "--try-timeout=1s", "--hang-kill-after=200ms"
OVERTIME = *HARD, "--overtime"


def row_of_the_manual(what):
    page = (PROJECT / "balancer/docs/reference/metrics.md").read_text(encoding="utf-8")
    [line] = [line for line in page.splitlines() if line.startswith(f"| {what} |")]
    _, words, cause, died, stack = (cell.strip(" `…") for cell in line.strip("|").split("|"))
    return words, {} if cause == "none" else {cause: 1}, int(died), stack == "yes"


def submit(site, how, timeout=PATIENCE_S):
    call = site.client.submit(how, once=True, timeout=timeout)
    wait_until((site.folder / "begun").exists)
    return call


def at_once(how):
    def play(site):
        (site.folder / "gate").touch()
        return submit(site, how).exception()

    return play


def crash_in_overtime(site):
    call = submit(site, "SIGKILL")
    site.cluster.wait_for_log("replaced after" if site.is_local else "timeout")
    (site.folder / "gate").touch()
    return call.exception()


def crash_after_its_504(site):
    error = submit(site, "SIGKILL", timeout=2).exception()
    (site.folder / "gate").touch()
    return error


def hang(site):
    return submit(site, "hang", timeout=5).exception()


def cancel(site):
    submit(site, "hang").cancel()


def import_endlessly(site):
    site.cluster.wait_for_log("not ready within")
    (site.folder / "endless import").unlink()
    site.cluster.wait_for_workers(1)


PLAYS = {
    "crash": ("a crash", at_once("SIGKILL"), LONG_TIMEOUTS),
    "crash in overtime": ("a crash", crash_in_overtime, OVERTIME),
    "crash after its 504": ("a crash", crash_after_its_504, (*OVERTIME, "--hang-kill-after=10m")),
    "hang": ("a hang", hang, HARD),
    "hang in overtime": ("a hang", hang, OVERTIME),
    "freeze": ("a freeze", at_once("SIGSTOP"), LONG_TIMEOUTS),
    "memory": ("too much memory", at_once("memory"), ("--memory-limit=200MiB",)),
    "cancel": ("a cancel", cancel, LONG_TIMEOUTS),
    "recycling": ("recycling", at_once("nothing"), ("--max-requests=1",)),
    "endless import": ("an endless import", import_endlessly, ("--startup-timeout=5s",)),
    "remote hang": ("a remote hang", hang, HARD),
    "remote crash in overtime": ("a remote crash", crash_in_overtime, OVERTIME),
}


@pytest.fixture
def site(name, tmp_path, monkeypatch):
    monkeypatch.setenv("ENDING_FOLDER", str(tmp_path))
    dashboard, is_local = HttpClient(free_port()), "remote" not in name
    options = *PLAYS[name][2], "--dashboard", dashboard.host
    with ExitStack() as stack:
        if is_local:
            (tmp_path / name).touch()
            cluster = LaunchedCluster(HANDLER, "-w1", *options)
            cluster.start()
            stack.callback(cluster.close)
            cluster.wait_for_log("not ready" if name == "endless import" else "ready on")
            client = stack.enter_context(Client(cluster.address))
        else:
            worker = stack.enter_context(Worker(tmp_path, HANDLER))
            cluster = stack.enter_context(cluster_for(tmp_path, worker.address, *options))
            wait_for_links(cluster, 1)
            client = cluster.client
        cluster.wait_for_log(dashboard.host)
        parts = {"cluster": cluster, "client": client, "dashboard": dashboard}
        yield SimpleNamespace(folder=tmp_path, is_local=is_local, **parts)


def above_zero(counts):
    return {name: int(float(count)) for name, count in counts.items() if float(count)}


def reports_of(site):
    """Return the restarts and deaths in the status, in the metrics and on the dashboard, and
    whether the dashboard has a stack."""
    status, page = site.cluster.look(), site.dashboard.get("/status.json").json
    metrics, worker = site.dashboard.get("/metrics").text, status["workers"][0]
    causes = dict(re.findall(r'restarts_total\{cause="(\w+)"\} (\S+)', metrics))
    died = sum(map(float, re.findall(r'tries_total\{.*outcome="died".*\} (\S+)', metrics)))
    details = site.dashboard.get(f"/worker/{worker['name']}.json").json
    return [
        (above_zero(status["restarts"]), worker["died"]),
        (above_zero(causes), died),
        (above_zero(page.get("restarts", {})), (details.get("worker") or {}).get("died")),
        "ending_jobs.py" in details.get("stack", ""),
    ]


@pytest.mark.parametrize("name", PLAYS)
def test_all_reports_agree_with_the_manual(name, site):
    what, play, _ = PLAYS[name]
    words, restarts, died, has_stack = row_of_the_manual(what)
    error = play(site)
    site.cluster.wait_for_log(words)
    expected = [(restarts, died)] * 3 + [has_stack]
    assert sample_until(lambda: reports_of(site), expected.__eq__) == expected
    if has_stack:
        assert "ending_jobs.py" in site.cluster.log()
    if error is not None:
        trace = command_here("trace", error.reply.request, "--name", site.cluster.name).stdout
        assert ("died after" in trace) == bool(died)
        assert error.reply.request in site.cluster.log()
