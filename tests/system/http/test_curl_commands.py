"""Each curl command of the overview works when it is pasted, or the page says what to replace."""

import re
import shutil
import subprocess
from html import escape

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import PATIENCE_S
from tests.support.web.gateway import gateway

HANDLERS = "tests.system.http.example_handlers:Examples", "workers.demo:slow"


@pytest.fixture(scope="module")
def api():
    with gateway(*HANDLERS, "-w", "1", *LONG_TIMEOUTS) as api:
        api.cluster.wait_for_workers(2)
        assert api.post("/slow", 0).status == api.post("/optional", "a").status == 200
        yield api


@pytest.fixture(scope="module")
def commands(api):
    """The commands by the last part of their URL."""
    lines = api.get("/").text.splitlines()
    return {line.rpartition("/")[2]: line for line in lines if line.startswith("curl")}


def output_of(command, folder):
    if not shutil.which("curl"):
        pytest.skip("curl is not installed")
    (folder / "FILE").write_text("content")
    done = subprocess.run(command, shell=True, cwd=folder, capture_output=True, timeout=PATIENCE_S)
    return done.stdout


@pytest.mark.parametrize(
    "name",
    [
        *("order", "bounds", "formats", "form", "optional", "nothing", "converted"),
        *("day", "colour", "size", "crop"),
    ],
)
def test_a_pasted_command_runs_its_function(commands, name, tmp_path):
    assert "YOUR_" not in commands[name]
    assert output_of(commands[name], tmp_path) == b'"ran"\n', commands[name]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("anything", ["YOUR_JSON"]),
        ("untyped", ["YOUR_WIDTH", "YOUR_SIZE", "YOUR_KEY", "YOUR_VALUE"]),
        ("crop", ["FILE"]),
        ("day", []),
    ],
)
def test_a_command_works_once_what_the_page_names_is_replaced(
    api, commands, name, expected, tmp_path
):
    command = commands[name]
    section = api.get("/").text.partition(f"{command}\n")[2].partition("\ncurl ")[0]
    advice = "".join(re.findall("In the command, replace .*", section))
    assert re.findall(r"YOUR_\w+|FILE", advice) == expected
    assert escape(advice) in api.get("/", Accept="text/html").text
    (tmp_path / "5").write_text("content")
    for placeholder in expected:
        command = command.replace(placeholder, "5")
    assert output_of(command, tmp_path) == b'"ran"\n', command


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
