"""Every command and code block of every page, run as it stands there after a fresh install."""

import re
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.checkout import copy_of_a_clone
from tests.support.manual.pages import MCP, MODELS, PAGES, README, Page
from tests.support.manual.reader import INSTALL_TIMEOUT_S, Reader, outside_any_virtual_environment
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.real_limits  # a reader has no others

PROGRAMS = {"balancer/docs/guides/bad-code.md": ("ffmpeg",)}
"""The programs that a page asks its reader to install."""


@pytest.fixture(scope="module")
def clone(tmp_path_factory):
    """A fresh clone with the virtual environment that the README's first command makes."""
    directory = tmp_path_factory.mktemp("clone")
    copy_of_a_clone(directory)
    install, _, _ = README.blocks[0].text.rpartition(" && ")
    environment = outside_any_virtual_environment()
    subprocess.run(
        ["bash", "-c", install],
        cwd=directory,
        env=environment,
        check=True,
        timeout=INSTALL_TIMEOUT_S,
    )
    return directory


# All pages use the same port, so they share this file, which runs in one process.
@pytest.mark.parametrize(
    "page", [p for p in PAGES if p not in (MODELS, MCP)], ids=lambda page: page.name
)
def test_a_page_does_what_it_shows(clone: Path, tmp_path: Path, page: Page) -> None:
    """Only the README is read in the clone. The other pages begin in an empty directory."""
    if not all(map(shutil.which, PROGRAMS.get(page.name, ()))):
        pytest.skip(f"the page needs {' and '.join(PROGRAMS[page.name])}")
    with closing(Reader(clone if page is README else tmp_path, clone / ".venv")) as reader:
        reader.follow(page)


def test_the_kill_lines_work_in_the_script_that_has_started_the_cluster(clone: Path) -> None:
    start = next(one.text for one in README.blocks if "--no-restart" in one.text).strip()
    kills = [one.text for one in README.blocks if "kill -9" in one.text]
    wait = "until [ $(failover-cluster status 2>&1 | grep -cw idle) -ge 2 ]; do sleep 0.2; done"
    lines = ["source .venv/bin/activate", f"{start} &", "cluster=$!", wait, *kills]
    script = "\n".join([*lines, "kill $cluster; wait"])
    options = {"cwd": clone, "env": outside_any_virtual_environment(), "stdout": subprocess.PIPE}
    with running(["bash", "-c", script], text=True, **options) as shell:
        printed, _ = shell.communicate(timeout=PATIENCE_S)
    assert re.findall(r"'status': (\d+)", printed) == ["200", "503"]
