"""A worker keeps the ``oom_score_adj`` that its handler has chosen."""

import sys

import pytest

from balancer import Cluster

HANDLER = """
from pathlib import Path

FILE = Path("/proc/self/oom_score_adj")
CHOSEN = min(int(FILE.read_text()) + 1, 1000)
FILE.write_text(str(CHOSEN))

def difference(request):
    return int(FILE.read_text()) - CHOSEN
"""


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_the_value_of_a_preloaded_handler_stays(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "chosen.py").write_text(HANDLER)
    with Cluster("chosen:difference", workers=1, preload=True) as cluster:
        assert cluster.call(0) == 0
