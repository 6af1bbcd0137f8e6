"""A worker explains why a project's own module ``balancer`` lacks what the project asks for."""

import subprocess
import sys

from tests.support.processes import PROJECT

PROGRAM = """
import sys
import balancer
from balancer.worker.project_modules import install

install()
print(hasattr(balancer, "images"))
sys.path.insert(0, sys.argv[1])
balancer.images
"""


def test_a_missing_attribute_names_the_hidden_module_only_if_there_is_one(tmp_path):
    (tmp_path / "balancer.py").write_text("images = 1")
    command = [sys.executable, "-c", PROGRAM, tmp_path]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True)
    assert done.stdout == "False\n"
    assert f"so it hides {tmp_path / 'balancer.py'}" in done.stderr
