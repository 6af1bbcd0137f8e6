"""Every command and code block of every page, run as it stands there in a fresh clone."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.manual.pages import LOOP_MARK, PAGES, README, Page
from tests.manual.reader import Reader, copy_project, outside_any_virtual_environment


@pytest.fixture(scope="module")
def readme_clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A fresh clone, in which the README's first command makes the virtual environment."""
    directory = tmp_path_factory.mktemp("readme")
    copy_project(directory)
    return directory


@pytest.fixture
def clone(request: pytest.FixtureRequest, readme_clone: Path, tmp_path: Path) -> Path:
    """A fresh clone for the page, with the virtual environment of the README."""
    if request.node.callspec.params["page"] is README:
        return readme_clone
    if not (readme_clone / ".venv").exists():
        install, _, _ = README.blocks[0].text.rpartition(" && ")
        environment = outside_any_virtual_environment()
        subprocess.run(["bash", "-c", install], cwd=readme_clone, env=environment, check=True)
    copy_project(tmp_path)
    (tmp_path / ".venv").symlink_to(readme_clone / ".venv")
    return tmp_path


@pytest.fixture
def reader(clone: Path) -> Iterator[Reader]:
    reader = Reader(clone)
    yield reader
    reader.close()


# All pages use the same port, so they share this file, which runs in one process.
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_a_page_does_what_it_shows(reader: Reader, page: Page) -> None:
    reader.follow(page)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_each_kind_of_block_is_run_or_compared(page: Page) -> None:
    for block in page.blocks:
        is_tested = block.language in ("bash", "text") or LOOP_MARK in block.text
        assert is_tested or block.file_name, block.text
