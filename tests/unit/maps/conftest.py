"""Fixtures for the tests of journals."""

import pytest


@pytest.fixture
def path(tmp_path):
    return tmp_path / "journal.db"
