"""The script of the manual starts a worker through a real ssh server, which has no port."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.support.machines.key_files import write_keys
from tests.support.machines.remote_worker import SECRET, cluster_for, wait_for_links
from tests.support.manual.pages import page
from tests.support.ports import free_port
from tests.support.processes import PROJECT, is_alive, python_path, running
from tests.support.waiting import wait_until

SSH, SSHD = shutil.which("ssh"), shutil.which("sshd")


def write_program(path, command):
    path.parent.mkdir(parents=True)
    path.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    path.chmod(0o700)


def write_ssh(folder):
    """Write an ``ssh`` that starts its own server, with keys of its own."""
    for name in ("host", "user"):
        command = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / name]
        subprocess.run(command, check=True)
    (folder / "known").write_text(f"other {(folder / 'host.pub').read_text()}")
    (folder / "config").write_text(
        f"ProxyCommand {SSHD} -i -f /dev/null -h {folder}/host -o StrictModes=no "
        f"-o AuthorizedKeysFile={folder}/user.pub\nIdentityFile {folder}/user\n"
        f"UserKnownHostsFile {folder}/known\nBatchMode yes\nIdentityAgent none\n"
    )
    write_program(folder / "bin/ssh", f"{SSH} -F {folder}/config")


@pytest.mark.skipif(
    not (SSH and SSHD and os.geteuid() == 0 and os.path.isdir("/run/sshd")),
    reason="needs root, ssh, sshd and its directory /run/sshd",
)
def test_the_worker_answers_and_ends_with_ssh(tmp_path):
    [block] = [
        one for one in page("balancer/docs/reference/remote.md").blocks if "ssh -tt" in one.text
    ]
    subprocess.run(["sh", "-c", block.text], cwd=tmp_path, check=True)
    write_ssh(tmp_path)
    program = tmp_path / "venv/failover-cluster"
    write_program(program, f"env PYTHONPATH={python_path(PROJECT)} {sys.executable} -m balancer")
    write_keys(tmp_path / "cluster.key", SECRET)
    port = free_port()
    command = [
        "sh",
        "ssh-worker.sh",
        "other",
        tmp_path,
        "tests.support.handlers.remote_worker_jobs:Jobs",
        str(port),
    ]
    environment = {"PATH": f"{tmp_path}/bin:{os.defpath}"}
    with (
        running([*command, program], cwd=tmp_path, env=environment, stdin=subprocess.DEVNULL),
        cluster_for(tmp_path, f"tcp://127.0.0.1:{port}") as cluster,
    ):
        wait_for_links(cluster, 1)
        pid = cluster.client.call.pid(0)
    wait_until(lambda: not is_alive(pid))
