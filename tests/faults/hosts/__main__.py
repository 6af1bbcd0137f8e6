"""Break clusters on several hosts, with a key, while a client sends 50 requests a second.

Half of the requests have `once`. The hosts are network namespaces, so this needs root,
iproute2 and nftables. The two rows with ssh also need openssh-server. In the row join, a host with
4 workers joins, gets new and broken code, recycles and leaves. The row 256-workers starts 16 hosts.
The rows outage-* have only two long jobs, with --try-timeout 10m and timeout=65.

lost       requests without their answer, except for the uncertain ones
twice      repeated runs of requests without once / with once
uncertain  requests with once whose error says that they may have run
noticed    from the fault until the balancer ends the attempts, or the other balancer answers
back       from the repair until each affected worker has answered again

The exit code is 1 if a row fails, and 2 if this machine cannot make hosts.
"""

import argparse
import shutil
import signal
import sys
import tempfile
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from tests.faults.hosts import calm_rows, fault_rows, joining_host, ssh_rows, two_clusters
from tests.faults.hosts.site import Site
from tests.faults.hosts.verdict import judge
from tests.support.machines.network import Host, Network, why_unavailable

ROWS = {
    "two-clusters": two_clusters.lose_each_machine,
    "join": joining_host.join_and_leave,
    "cut-45s": partial(fault_rows.break_link, faults=[Host.cut], away_s=45),
    "drop-45s": partial(fault_rows.break_link, faults=[Host.mute, Host.deaf], away_s=45),
    **{f"outage-{s}s": partial(fault_rows.outlast_outage, away_s=s) for s in (5, 8, 14, 20)},
    "kill-one": partial(fault_rows.signal_worker, number=signal.SIGKILL),
    "kill-both": fault_rows.kill_host,
    "freeze": partial(fault_rows.signal_worker, number=signal.SIGSTOP),
    "cut": partial(fault_rows.break_link, faults=[Host.cut], away_s=10),
    "deaf": partial(fault_rows.break_link, faults=[Host.deaf], away_s=10),
    "mute": partial(fault_rows.break_link, faults=[Host.mute], away_s=10),
    "vanish": fault_rows.vanish,
    "ssh-kill": ssh_rows.kill_ssh,
    "ssh-vanish": ssh_rows.vanish_behind_ssh,
    "spin": fault_rows.spin,
    "balancer-cut": partial(fault_rows.lose_balancer, fault=Host.cut),
    "balancer-kill": partial(fault_rows.lose_balancer, fault=Host.kill_processes),
    "capture": calm_rows.capture,
    "capture-plain": calm_rows.capture_without_key,
    "256-workers": calm_rows.many_workers,
}
LINE = "{:<14}{:>9}{:>6}{:>9}{:>7}{:>11}{:>9}{:>8}{:>9}  {}"
TITLES = ("row", "requests", "lost", "cut off", "twice", "uncertain", "noticed", "back", "slowest")


def play(name, back_s_max):
    """Play one row in a network of its own, and print its line. Return False if it fails."""
    if name.startswith("ssh") and not shutil.which("sshd"):
        print(f"{name:<14} FAILED: it needs `apt-get install openssh-server`")
        return False
    with tempfile.TemporaryDirectory() as folder, Network() as network, ExitStack() as stack:
        site = Site(network, Path(folder), stack)
        try:
            line, problems = measure(name, site, back_s_max)
        except Exception:
            line, problems = name, [traceback.format_exc()]
        lines = [line, *[f"FAILED: {problem}" for problem in problems]]
        if problems:
            lines += [cluster.log()[-4000:] for cluster in site.clusters]
            lines += [log.read_text()[-1000:] for log in sorted(site.folder.glob("*.log"))[:5]]
        print("\n".join(lines), flush=True)
    return not problems


def measure(name, site, back_s_max):
    """Return the line of a row, and its broken promises."""
    effect = ROWS[name](site)
    results = site.stop_load()
    verdict = judge(results, site.runs())
    # On an overloaded machine, further workers may miss their heartbeats.
    died = Counter({endpoint: one["died"] for endpoint, one in site.statuses().items()})
    cut_off = (died | Counter(worker.endpoint for worker in effect.cut_off)).total()
    problems = verdict.problems(cut_off + effect.calls_cut_off, effect.loses_balancer)
    if back_s_max and (effect.back_s or 0) > back_s_max:
        problems.append(f"the workers were not back within {back_s_max:g} s")
    if any(cluster.look()["cluster"]["balancer_restarts"] for cluster in site.clusters):
        problems.append("the balancer was restarted")
    twice = f"{verdict.repeated} / {verdict.repeated_once}"
    counts = len(results), len(verdict.lost), cut_off, twice, len(verdict.uncertain)
    times_s = effect.noticed_s, effect.back_s, max(one["took_s"] for one in results)
    times = ["-" if one is None else f"{one:.1f} s" for one in times_s]
    return LINE.format(name, *counts, *times, effect.note).rstrip(), problems


def main():
    parser = argparse.ArgumentParser(
        "python -m tests.faults.hosts",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add, rows = parser.add_argument, f"{', '.join(ROWS)} (default: all but the last)"
    add("--rows", nargs="+", choices=ROWS, default=list(ROWS)[:-1], metavar="ROW", help=rows)
    add("--jobs", type=int, default=4, help="rows that run side by side (default: 4)")
    add(
        "--back-within",
        type=float,
        metavar="SECONDS",
        help="fail if workers take longer to be back",
    )
    options = parser.parse_args()
    if reason := why_unavailable():
        print(f"Several hosts are not tested: {reason}", file=sys.stderr)
        return 2
    print(LINE.format(*TITLES, "").rstrip(), flush=True)
    with ThreadPoolExecutor(options.jobs) as threads:
        passed = list(threads.map(partial(play, back_s_max=options.back_within), options.rows))
    failed = [row for row, has_passed in zip(options.rows, passed, strict=True) if not has_passed]
    if failed:
        print(f"FAILED rows: {', '.join(failed)}")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
