"""The top level of the repository, and the size of the package's folders."""

from collections import Counter

import pytest

from tests.support.checkout import files_of_a_clone

pytestmark = pytest.mark.style

TOP_LEVEL = {"README.md", "balancer", "pyproject.toml", "run_cluster.py", "tests", "workers"}


def test_the_top_level_has_exactly_the_allowed_names():
    names = {path.parts[0] for path in files_of_a_clone()}
    assert {name for name in names if not name.startswith(".")} <= TOP_LEVEL <= names


def test_no_folder_of_the_package_has_more_than_twenty_modules():
    modules = [path for path in files_of_a_clone() if path.suffix == ".py"]
    sizes = Counter(path.parent for path in modules if path.parts[0] == "balancer")
    assert {folder: size for folder, size in sizes.items() if size > 20} == {}
