"""Each curl command of the overview works when it is pasted, or has an obvious placeholder."""

import shutil
import subprocess

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import PATIENCE_S
from tests.support.web.gateway import gateway

HANDLERS = "tests.system.http.example_handlers:Examples", "workers.demo:slow"


@pytest.fixture(scope="module")
def commands():
    """The commands by the last part of their URL."""
    with gateway(*HANDLERS, "-w", "1", *LONG_TIMEOUTS) as api:
        api.cluster.wait_for_workers(2)
        assert api.post("/slow", 0).status == api.post("/optional", "a").status == 200
        lines = api.get("/").text.splitlines()
        yield {line.rpartition("/")[2]: line for line in lines if line.startswith("curl")}


@pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")
@pytest.mark.parametrize(
    "name", ["order", "bounds", "formats", "form", "optional", "nothing", "converted"]
)
def test_a_pasted_command_runs_its_function(commands, name, tmp_path):
    (tmp_path / "FILE").write_text("content")
    assert "YOUR_" not in commands[name]
    done = subprocess.run(
        commands[name], shell=True, cwd=tmp_path, capture_output=True, timeout=PATIENCE_S
    )
    assert done.stdout == b'"ran"\n', commands[name]


@pytest.mark.parametrize(
    ("name", "body"),
    [
        ("slow", "YOUR_JSON"),
        ("pattern", '{"code": "YOUR_CODE", "count": 1}'),
        (
            "untyped",
            '{"width": YOUR_WIDTH, "size": [YOUR_SIZE], "options": {"YOUR_KEY": YOUR_VALUE}}',
        ),
    ],
)
def test_a_value_that_the_types_do_not_tell_is_a_placeholder(commands, name, body):
    assert commands[name].startswith(f"curl -d '{body}' ")
