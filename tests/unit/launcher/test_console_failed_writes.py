"""The log goes on after a failed write, and reports its gap."""

import json
import subprocess
import sys

import pytest

from tests.support.processes import PROJECT

PROGRAM = """
import resource, sys, threading
from balancer.launcher import console

def write_all(*arguments, write=console._write_all):
    try:
        write(*arguments)
    except OSError:
        has_failed.set()
        raise

console._write_all, has_failed = write_all, threading.Event()
file = open(sys.argv[1], "w")
log = console.Console("json", file.fileno())
for text in ("one", "two", "three"):
    log.write("a", text)
usual = resource.getrlimit(resource.RLIMIT_FSIZE)
resource.setrlimit(resource.RLIMIT_FSIZE, (int(sys.argv[2]), usual[1]))
log.release()
assert has_failed.wait(60)
resource.setrlimit(resource.RLIMIT_FSIZE, usual)
log.write("a", "later")
log.close(60)
"""


@pytest.mark.slow
@pytest.mark.parametrize(("room_bytes", "kept"), [(0, []), (5, ["one"])])
def test_the_log_goes_on_with_whole_lines_and_counts_the_dropped(tmp_path, room_bytes, kept):
    log = tmp_path / "log"
    subprocess.run([sys.executable, "-c", PROGRAM, log, str(room_bytes)], cwd=PROJECT, check=True)
    gap = f"{3 - len(kept)} lines dropped: the log could not be written (File too large)"
    texts = [json.loads(line)["text"] for line in log.read_text().splitlines()]
    assert texts == [*kept, gap, "later"]
