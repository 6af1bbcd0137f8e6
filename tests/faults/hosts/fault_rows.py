"""Rows that break workers, hosts or links while the affected workers are inside of a request."""

import os
import signal
import sys
import time
from contextlib import suppress

from balancer import Client
from tests.faults.hosts.site import start_workers
from tests.faults.hosts.verdict import Effect
from tests.support.waiting import wait_until

BOOT_S = 7


def start_usual(site):
    """Start a balancer, a client, and two hosts with two workers each. Return the workers."""
    workers = site.add_workers() + site.add_workers()
    site.add_cluster(site.network.add_host(), workers)
    site.start_load()
    site.wait_for_answers(workers)
    return workers


def wait_for_notice(site, workers, before):
    """Return the seconds until the balancer has ended an attempt of each worker as failed.
    ``before`` are the statuses before the fault."""
    began_at, endpoints = time.monotonic(), [worker.endpoint for worker in workers]

    def has_noticed():
        now = site.statuses()
        return all(failures(now[one]) > failures(before[one]) for one in endpoints)

    wait_until(has_noticed, what="the balancer notices the fault")
    return time.monotonic() - began_at


def failures(status):
    return status["died"] + status["timeout"]


def interrupt(site, pair, fault, repair, away_s=0):
    """Call ``fault`` while one worker has a request with ``once`` and the other has one without.
    Call ``repair`` after ``away_s``."""
    before = site.statuses()
    with pair[0].holding(once=True), pair[1].holding(once=False):
        fault()
    noticed_s = wait_for_notice(site, pair, before)
    time.sleep(max(0, away_s - noticed_s))
    repair()
    return Effect(pair, noticed_s, site.wait_for_answers(pair))


def signal_worker(site, number):
    """Kill or freeze one worker in a request without ``once``, then another in one with it."""
    pair, noticed_s, back_s = start_usual(site)[:2], [], []
    for worker, once in zip(pair, (False, True), strict=True):
        before = site.statuses()
        with worker.holding(once) as pid:
            os.kill(pid, number)
        noticed_s.append(wait_for_notice(site, [worker], before))
        if number == signal.SIGSTOP:
            with suppress(ProcessLookupError):  # its watchdog may have ended it
                os.kill(pid, signal.SIGCONT)
        back_s.append(site.wait_for_answers([worker]))
    return Effect(pair, max(noticed_s), max(back_s))


def kill_host(site):
    """Kill all processes of a host, and start its workers again."""
    pair = start_usual(site)[:2]
    return interrupt(site, pair, pair[0].host.kill_processes, lambda: start_workers(pair))


def break_link(site, faults, away_s):
    """Apply these methods of ``Host`` for a while."""
    pair = start_usual(site)[:2]
    host = pair[0].host
    return interrupt(site, pair, lambda: [fault(host) for fault in faults], host.heal, away_s)


def vanish(site):
    """Let a host lose its power, and boot it again."""
    pair = start_usual(site)[:2]

    def boot():
        pair[0].host.boot()
        start_workers(pair)

    return interrupt(site, pair, pair[0].host.vanish, boot, BOOT_S)


_ASK_TO_SPIN = """
import sys
from balancer.client import Client
with Client(sys.argv[1], key=sys.argv[2]) as client:
    print(client.send("spin", timeout=8, try_timeout=1).reason)
"""


def spin(site):
    """Send a request that never ends. Each worker that gets it must write its stack and return."""
    workers = start_usual(site)
    command = [sys.executable, "-c", _ASK_TO_SPIN, site.clusters[0].address, site.key]
    reason = site.client_host.run(command).strip()
    hung = [worker for worker in workers if worker.file("spins").exists()]
    assert hung, "no worker got the request"

    def have_stacks():
        return all("jobs.py" in worker.file("log").read_text() for worker in hung)

    wait_until(have_stacks, what="the stack of each hung worker is in its log")
    note = f"{len(hung)} workers restarted; the request ended as {reason}"
    return Effect(back_s=site.wait_for_answers(workers), note=note)


def lose_balancer(site, fault):
    """Apply a method of ``Host`` to the one of two balancers that the client uses."""
    first, second = site.add_workers(), site.add_workers()
    hosts = site.network.add_host(), site.network.add_host()
    site.add_cluster(hosts[0], first)
    site.add_cluster(hosts[1], second)
    site.start_load()
    wait_until(site.results, what="a first answer")
    used = int(site.results()[-1]["worker"] in [worker.label for worker in second])
    pair, others = (second, first) if used else (first, second)
    with pair[0].holding(once=True), pair[1].holding(once=False):
        fault(hosts[used])
    del site.clusters[used]
    moved_s = site.wait_for_answers(others)
    reasons = {one["reason"] for one in site.stop_load() if one["once"]}
    assert reasons == {"", "connection_lost"}, f"requests with once ended as {reasons}"
    return Effect(pair, noticed_s=moved_s, loses_balancer=True)


def outlast_outage(site, away_s):
    """Drop the packets of a host with two long jobs and an idle worker. No job may run twice."""
    workers = site.add_workers(3)
    host, address = workers[0].host, f"ipc://{site.folder}/clients"
    site.add_cluster(site.network.add_host(), workers, address, ("--try-timeout", "10m"))
    holds = [worker.file("hold-False") for worker in workers]
    for hold in holds:
        hold.touch()
    with Client(address, timeout=65) as client:
        sent_at = time.monotonic()
        calls = [client.submit({"number": number, "once": False}) for number in range(2)]
        wait_until(lambda: site.runs().total() == 2, what="both jobs")
        host.deaf()
        time.sleep(away_s)
        host.heal()
        time.sleep(away_s + 3)  # an answer would bring its connection back before TCP's next resend
        for hold in holds:
            hold.unlink()
        for number, call in enumerate(calls):
            worker = not call.exception() and call.result()["worker"]
            result = {"number": number, "once": False, "worker": worker}
            site.own_results.append(result | {"took_s": time.monotonic() - sent_at})
    assert site.runs().total() == 2, site.runs()
    return Effect()
