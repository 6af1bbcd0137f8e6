"""A quick part of ``python -m tests.faults.shortages``: starts with too few descriptors or
processes."""

import os
import subprocess
import sys

import pytest

from tests.support.processes import PROJECT

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="needs Linux"),
    pytest.mark.real_limits,
]
UNUSED_USER = "54429"


def sweep(*options):
    command = [sys.executable, "-m", "tests.faults.shortages", "--user", UNUSED_USER, *options]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("subject", "address"), [("async_client", "ipc"), ("client", "name"), ("client_command", "key")]
)
def test_a_client_works_or_names_the_cause_with_each_number_of_descriptors(subject, address):
    lines = sweep("--subjects", subject, "--addresses", address, "--limits", "descriptors")
    assert "fails and names the cause" in lines


@pytest.mark.parametrize("subject", ["launcher", "cluster", "executor"])
def test_a_start_with_few_descriptors_names_the_cause(subject):
    lines = sweep("--subjects", subject, "--limits", "descriptors", "--counts", "6", "9", "200")
    assert "fails and names the cause" in lines
    assert lines.endswith("200: works\n")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_start_without_a_second_process_or_thread_names_the_cause():
    subjects = ("launcher", "cluster", "executor", "client")
    options = ("--addresses", "name", "--limits", "processes", "--counts", "1")
    assert sweep("--subjects", *subjects, *options).count("names the cause") == len(subjects)
