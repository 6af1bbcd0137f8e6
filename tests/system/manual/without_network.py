"""The README and the batch guide, in a sandbox that cannot install anything."""

import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.checkout import copy_of_a_clone
from tests.support.manual.pages import README, page
from tests.support.manual.reader import Reader

pytestmark = [pytest.mark.without_network, pytest.mark.real_limits]


@pytest.mark.parametrize(
    "read", [README, page("balancer/docs/guides/batch.md")], ids=lambda one: one.name
)
def test_a_page_does_what_it_shows(read, tmp_path):
    """The virtual environment of the tests stands for the one that the page installs."""
    if read is README:
        copy_of_a_clone(tmp_path)
        (tmp_path / ".venv").symlink_to(sys.prefix)
    with closing(Reader(tmp_path, Path(sys.prefix))) as reader:
        reader.follow(read)
