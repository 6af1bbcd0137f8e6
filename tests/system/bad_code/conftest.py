"""The folder in which a request records its programs and files."""

import os
import signal
from contextlib import suppress

import pytest

from tests.system.bad_code.request_folder import running_programs


@pytest.fixture
def folder(tmp_path):
    """The folder for one request. Its programs are killed if the test has left any."""
    yield tmp_path
    for pid in running_programs(tmp_path):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
