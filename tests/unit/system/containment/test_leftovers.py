"""The clean-up after a worker kills its programs and removes its directories."""

import math
import signal
import subprocess
import sys
from unittest import mock

import pytest

from balancer.system.containment import leftovers, marks
from balancer.system.containment.handover import Handover

DESCENDANT = """
import os
from balancer.system.containment import handover, leftovers, marks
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


@pytest.fixture
def worker(monkeypatch, tmp_path):
    """The leftovers of a worker with one directory and one made-up program, which dies slowly."""
    monkeypatch.setattr(marks, "kill_all_marked", mock.Mock(return_value={"program"}))
    monkeypatch.setattr(marks, "still_runs", mock.Mock(side_effect=[True, False]))
    monkeypatch.setattr(leftovers, "WAIT_S_MAX", math.inf)
    monkeypatch.setattr(leftovers, "REMOVING_S_MAX", math.inf)
    (tmp_path / "worker-1").mkdir()
    return leftovers.Leftovers(Handover(7, str(tmp_path / "worker-")))


def test_after_a_crash_the_directories_are_removed_once_the_programs_have_died(worker, tmp_path):
    assert not worker.clear(-signal.SIGSEGV)
    assert (tmp_path / "worker-1").exists()
    assert worker.clear(-signal.SIGSEGV)
    assert not (tmp_path / "worker-1").exists()
    marks.kill_all_marked.assert_called_once_with(7)


@pytest.mark.parametrize("has_failed", [False, True])
def test_a_worker_that_stops_as_asked_keeps_its_programs_unless_it_has_failed(worker, has_failed):
    worker.note_stop(signal.SIGTERM)
    if has_failed:
        worker.note_failure()
    worker.clear(0)
    assert marks.kill_all_marked.called == has_failed
