"""The clean-up after a worker spares the process that does it."""

import subprocess
import sys

import pytest

DESCENDANT = """
import os
from balancer.containment import handover, leftovers, marks
note = handover.new_handover({})
marks.mark_this_process(note.mark)
if os.fork() == 0:
    leftovers.clear_after_killed_launcher([note.text])
else:
    raise SystemExit(os.wait()[1])
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has marks")
def test_a_launcher_that_descends_from_an_old_worker_spares_itself_and_its_parent():
    subprocess.run([sys.executable, "-c", DESCENDANT], check=True)
