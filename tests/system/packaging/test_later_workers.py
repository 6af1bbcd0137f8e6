"""A running cluster bears workers of a later version, and says that it must be started again."""

import shutil

from balancer import __version__
from tests.support.cluster import LONG_TIMEOUTS, command_here
from tests.support.processes import PROJECT
from tests.support.web.gateway import gateway

LATER = {
    "__init__.py": (f'"{__version__}"', '"99.0.0"'),
    "worker/listening.py": ("endpoint=address,", "endpoint=address, new_number=1,"),
    "worker/loading/signatures.py": ('"validates":', '"new_key": [1], "validates":'),
}


def test_calls_go_on_and_the_log_warns_once(tmp_path):
    shutil.copytree(PROJECT / "balancer", tmp_path / "balancer")
    shutil.copy(PROJECT / "run_cluster.py", tmp_path)
    (tmp_path / "jobs.py").write_text("def double(number): return 2 * number\n")
    with gateway("jobs:double", "-w", "2", *LONG_TIMEOUTS, project=tmp_path, cwd=tmp_path) as http:
        assert "stop the cluster" not in http.cluster.log()
        for name, (old, new) in LATER.items():
            file = tmp_path / "balancer" / name
            assert old in file.read_text()
            file.write_text(file.read_text().replace(old, new))
        assert command_here("restart", "--wait", "--name", http.cluster.name).returncode == 0
        assert http.post("/", 21).json == 42
    [warning] = [line for line in http.cluster.log().splitlines() if "99.0.0" in line]
    assert "stop the cluster and start it again" in warning
