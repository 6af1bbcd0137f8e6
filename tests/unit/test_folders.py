"""The visible top level of the repository, and the size of the product's folders."""

from collections import Counter

from tests.support.checkout import files_of_a_clone

TOP_LEVEL = {"README.md", "balancer", "pyproject.toml", "run_cluster.py", "tests", "workers"}
FILES_MAX = 20


def test_the_top_level_has_exactly_the_allowed_names():
    names = {path.parts[0] for path in files_of_a_clone()}
    assert {name for name in names if not name.startswith(".")} <= TOP_LEVEL <= names


def test_no_folder_of_code_has_too_many_files():
    folders = (path.parent.as_posix() for path in files_of_a_clone() if path.parts[0] == "balancer")
    crowded = {folder for folder, count in Counter(folders).items() if count > FILES_MAX}
    assert crowded <= {"balancer/docs/guides"}
