"""The top level of the repository."""

import pytest

from tests.support.checkout import files_of_a_clone

pytestmark = pytest.mark.style

TOP_LEVEL = {"README.md", "balancer", "pyproject.toml", "run_cluster.py", "tests", "workers"}


def test_the_top_level_has_exactly_the_allowed_names():
    names = {path.parts[0] for path in files_of_a_clone()}
    assert {name for name in names if not name.startswith(".")} <= TOP_LEVEL <= names
