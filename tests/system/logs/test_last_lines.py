"""What a handler has printed reaches a slow reader at the end of a ``Cluster``, or a warning says
that it is missing."""

import contextlib
import os
import subprocess
import sys
import time

import pytest

from tests.support.waiting import PATIENCE_S
from tests.system.logs import printing_script
from tests.system.logs.printing_script import LINES


@contextlib.contextmanager
def script(*flags):
    command = [sys.executable, *flags, printing_script.__file__]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline() == b"closing\n"
            yield process
        finally:
            process.kill()


@pytest.mark.short_limit
def test_a_slow_reader_gets_every_line():
    printed = b""
    with script() as process:
        while chunk := os.read(process.stderr.fileno(), 4096):
            printed += chunk
            time.sleep(0.03)  # too slow to read everything within the second that a command waits
        assert process.wait(PATIENCE_S) == 0
    assert printed.count(b" of the report") == LINES
    assert b"missing" not in printed


def test_a_reader_that_begins_after_the_cluster_has_ended_learns_that_lines_are_missing():
    with script() as process:
        assert process.stdout.readline() == b"closed\n"
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(2)  # Python aborts if it has waited 1 s for the lock of stderr
        *kept, warning = process.stderr.read().decode().splitlines()
        assert process.wait(PATIENCE_S) == 0
    assert "the last lines of the log are missing" in warning
    assert kept == [f"line {number} of the report".ljust(60, ".") for number in range(len(kept))]


def test_an_unbuffered_script_ends_although_nobody_reads_its_stderr():
    with script("-u") as process:
        assert process.wait(PATIENCE_S) == 0
