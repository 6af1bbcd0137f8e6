"""Rows with one ssh for each worker, which starts it and forwards its port to the balancer."""

import os
import shlex
import shutil
import subprocess

from tests.faults.hosts.fault_rows import BOOT_S, interrupt
from tests.faults.hosts.site import Worker, start_workers
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S, wait_until


class SshWorker(Worker):
    """A worker that listens on the loopback address of its host."""

    def __init__(self, site, host, port, balancer_host):
        super().__init__(site, host, port)
        self.endpoint = self.bind = f"tcp://127.0.0.1:{port}"
        self._balancer_host = balancer_host

    def spawn(self, **options):
        folder = self.site.folder
        settings = ["ServerAliveInterval=2", "ServerAliveCountMax=2", "ExitOnForwardFailure=yes"]
        settings += [f"IdentityFile={folder}/user", f"UserKnownHostsFile={folder}/known_hosts"]
        settings += ["IdentityAgent=none", "BatchMode=yes", "ConnectionAttempts=10"]
        command = ["ssh", "-tt", "-F", "none", *[f"-o{one}" for one in settings]]
        command += ["-L", f"{self.port}:127.0.0.1:{self.port}", self.host.address]
        remote = f"cd {shlex.quote(str(PROJECT))} && exec {shlex.join(self.command())}"
        return self._balancer_host.start([*command, remote], **options)


def _start_sshd(site, host):
    """Start a server that accepts only the user key of this site."""
    os.makedirs("/run/sshd", exist_ok=True)  # sshd needs it, and only its service creates it
    settings = [f"HostKey={site.folder}/host", f"AuthorizedKeysFile={site.folder}/user.pub"]
    settings += [f"ListenAddress={host.address}", "AuthenticationMethods=publickey"]
    settings += ["StrictModes=no", "PidFile=none"]
    command = [shutil.which("sshd"), "-De", "-f", os.devnull, *[f"-o{one}" for one in settings]]
    with open(log := site.folder / "sshd.log", "w") as output:
        host.start(command, stderr=output)
    wait_until(lambda: "listening" in log.read_text(), what="sshd listens")


def _start(site):
    """Start two workers by ssh and two directly. Return the first two."""
    for name in ("host", "user"):
        command = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", site.folder / name]
        subprocess.run(command, check=True)
    balancer_host, host = site.network.add_host(), site.network.add_host()
    host_key = (site.folder / "host.pub").read_text()
    (site.folder / "known_hosts").write_text(f"{host.address} {host_key}")
    _start_sshd(site, host)
    pair = start_workers([SshWorker(site, host, port, balancer_host) for port in (6001, 6002)])
    site.add_cluster(balancer_host, pair + site.add_workers())
    site.start_load()
    site.wait_for_answers(pair)
    return pair


def kill_ssh(site):
    """Kill both ssh processes of a host. Their workers must end. Then start them again."""
    pair = _start(site)

    def restart():
        wait_until(lambda: len(pair[0].host.pids()) == 1, what="only sshd is left")
        start_workers(pair)

    return interrupt(site, pair, lambda: [worker.process.kill() for worker in pair], restart)


def vanish_behind_ssh(site):
    """Let the host lose its power. Start ssh again after it has ended and the host has booted."""
    pair = _start(site)

    def boot():
        for worker in pair:
            worker.process.wait(PATIENCE_S)
        pair[0].host.boot()
        _start_sshd(site, pair[0].host)
        start_workers(pair)

    return interrupt(site, pair, pair[0].host.vanish, boot, BOOT_S)
