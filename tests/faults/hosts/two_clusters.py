"""The row in which each machine of two clusters in turn is killed, frozen and cut off.

The first machine has a balancer and workers, the second only a balancer, the third only workers.
Each cluster has a worker on both machines with workers, as the manual advises.
"""

import os
import signal
import time
from contextlib import contextmanager, suppress

from tests.faults.hosts.load import OPEN_MAX
from tests.faults.hosts.site import Worker, start_workers
from tests.faults.hosts.verdict import Effect
from tests.support.waiting import wait_until

AWAY_S = 5
"""Longer than a client or a balancer needs to notice a silent machine."""


class TwoClusters:
    def __init__(self, site):
        self.site = site
        self.hosts = both, only_balancer, only_workers = [site.network.add_host() for _ in "abc"]
        self.workers_of = {
            host: start_workers([Worker(site, one, port) for one in (both, only_workers)])
            for host, port in ((both, 6001), (only_balancer, 6002))
        }
        self.workers = [worker for each in self.workers_of.values() for worker in each]
        self.clusters = {host: site.add_cluster(host, own) for host, own in self.workers_of.items()}

    @contextmanager
    def killed(self, host):
        host.kill_processes()
        yield
        start_workers([worker for worker in self.workers if worker.host is host])
        if host in self.clusters:
            self.site.clusters.remove(self.clusters[host])
            self.clusters[host] = self.site.add_cluster(host, self.workers_of[host])

    @contextmanager
    def frozen(self, host):
        send_to_all(host, signal.SIGSTOP)
        yield
        send_to_all(host, signal.SIGCONT)

    @contextmanager
    def cut_off(self, host):
        host.cut()
        yield
        host.heal()


def send_to_all(host, number):
    for pid in host.pids():
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def wait_for_an_answer(site, sent_after):
    wait_until(
        lambda: any(one["worker"] and one["sent_at"] > sent_after for one in site.results()),
        what="an answer while the machine is away",
    )


def lose_each_machine(site):
    two = TwoClusters(site)
    site.start_load(in_both_orders=True)
    site.wait_for_answers(two.workers)
    back_s = []
    for fault in (two.killed, two.frozen, two.cut_off):
        for host in two.hosts:
            with fault(host):
                wait_for_an_answer(site, time.monotonic() + AWAY_S)
            back_s.append(site.wait_for_answers(two.workers))
    return Effect(back_s=max(back_s), calls_cut_off=len(back_s) * OPEN_MAX)
