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
SHORT_LIMIT = ("--try-timeout=1s",)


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


def hang(site):
    return submit(site, "hang").exception()


def cancel(site):
    submit(site, "hang").cancel()


def restart(site):
    command_here("restart", "--name", site.cluster.name)


def import_endlessly(site):
    site.cluster.wait_for_log("not ready within")
    (site.folder / "endless import").unlink()
    site.cluster.wait_for_workers(1)


PLAYS = {
    "crash": ("a crash", at_once("SIGKILL"), LONG_TIMEOUTS),
    "hang": ("a hang", hang, SHORT_LIMIT),
    "freeze": ("a freeze", at_once("SIGSTOP"), LONG_TIMEOUTS),
    "memory": ("too much memory", at_once("memory"), ("--memory-limit=200MiB",)),
    "cancel": ("a cancel", cancel, LONG_TIMEOUTS),
    "recycling": ("recycling", at_once("nothing"), ("--max-requests=1",)),
    "restart": ("a restart", restart, LONG_TIMEOUTS),
    "endless import": ("an endless import", import_endlessly, ("--startup-timeout=5s",)),
    "remote hang": ("a remote hang", hang, SHORT_LIMIT),
    "remote crash": ("a remote crash", at_once("SIGKILL"), LONG_TIMEOUTS),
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


@pytest.mark.parametrize("name", ["crash"])
def test_a_crash_after_its_request_has_ended_counts_as_a_restart_only(site):
    assert submit(site, "SIGKILL", timeout=2).exception().status == 504
    (site.folder / "gate").touch()
    site.cluster.wait_for_log("killed by SIGKILL")
    expected = [({"signal": 1}, 0)] * 3 + [False]
    assert sample_until(lambda: reports_of(site), expected.__eq__) == expected
