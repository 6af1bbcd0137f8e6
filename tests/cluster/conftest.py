"""Fixtures that the tests of real clusters share."""

import tempfile

import pytest

from tests.support.clients import Record
from tests.support.waiting import Gate


@pytest.fixture
def record(tmp_path):
    return Record(tmp_path / "runs")


@pytest.fixture
def gate(tmp_path):
    """A closed gate. It opens after the test, so that a shared cluster has its workers back."""
    gate = Gate(tmp_path / "gate")
    yield gate
    gate.open()


@pytest.fixture
def folder():
    """Return a directory whose path is short enough for sockets."""
    with tempfile.TemporaryDirectory(dir="/tmp") as path:
        yield path
