"""Which handlers of a ``Cluster`` see the command line of their program."""

import json
import subprocess
import sys

from tests.support.waiting import PATIENCE_S

SCRIPT = """
import json, os, sys
from balancer import Cluster

ARGUMENTS = sys.argv[1:]

def own(_):
    return [ARGUMENTS, [name for name in os.environ if "ARGV" in name]]

if __name__ == "__main__":
    with Cluster([own, "model:foreign"], workers=1) as cluster:
        print(json.dumps([cluster.call(1, route=name) for name in ("own", "foreign")]))
"""
MODEL = "import sys\ndef foreign(_): return [sys.argv[1:]]"


def test_a_handler_sees_it_if_it_is_passed_as_an_object(tmp_path):
    (tmp_path / "job.py").write_text(SCRIPT)
    (tmp_path / "model.py").write_text(MODEL)
    arguments = ["--dry-run", "", 'é "{x}"', *(f"photos/{number}.jpg" for number in range(9000))]
    options = {"cwd": tmp_path, "capture_output": True, "text": True, "timeout": PATIENCE_S}
    done = subprocess.run([sys.executable, "job.py", *arguments], **options)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == [[arguments, []], [[]]]
