"""``--otel`` names the package that it lacks."""

import re
import subprocess
import sys

import pytest

from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S


def run_without_opentelemetry(code):
    program = f"import sys; sys.modules['opentelemetry'] = None\n{code}"
    command = [sys.executable, "-c", program]
    return subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=PATIENCE_S)


@pytest.mark.slow
@pytest.mark.parametrize(
    "code",
    [
        "import balancer; balancer.Client(otel=True)",
        "from balancer.cli.main import main; sys.exit(main(['--otel']))",
        "from balancer.worker.__main__ import main; sys.argv += 'a:b', '--check', '--otel'; main()",
    ],
    ids=["client", "cluster", "worker"],
)
def test_a_missing_package_is_named(code):
    done = run_without_opentelemetry(code)
    assert done.returncode
    assert "the extra 'otel'" in done.stderr.splitlines()[-1]
    assert re.search("install .*'opentelemetry-api>=", done.stderr.splitlines()[-1])
