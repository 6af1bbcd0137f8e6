"""The top level of the repository, the size of the product's folders, and the shape of tests."""

from collections import Counter

import pytest

from tests.support.checkout import files_of_a_clone
from tests.support.processes import PROJECT

pytestmark = pytest.mark.style

TOP_LEVEL = {"README.md", "balancer", "pyproject.toml", "run_cluster.py", "tests", "workers"}
FILES_MAX = 20


def test_the_top_level_has_exactly_the_allowed_names():
    names = {path.parts[0] for path in files_of_a_clone()}
    assert {name for name in names if not name.startswith(".")} <= TOP_LEVEL <= names


def test_no_folder_of_code_has_too_many_files():
    folders = (path.parent.as_posix() for path in files_of_a_clone() if path.parts[0] == "balancer")
    crowded = {folder for folder, count in Counter(folders).items() if count > FILES_MAX}
    assert crowded <= {"balancer/docs/guides"}


def test_the_tests_have_five_rooms():
    names = {path.parts[1] for path in files_of_a_clone() if path.parts[0] == "tests"}
    rooms = {"unit", "system", "faults", "tools", "support"}
    assert names == rooms | {"README.md", "conftest.py", "__init__.py"}


def test_each_folder_of_unit_tests_is_a_folder_of_the_product():
    paths = (path for path in files_of_a_clone() if path.parts[:2] == ("tests", "unit"))
    folders = {"/".join(path.parts[2:-1]) for path in paths} - {"core/transcripts"}
    assert [folder for folder in folders if not (PROJECT / "balancer" / folder).is_dir()] == []
