"""The programs in ``tests/`` that the pages name exist, and have the options that are shown."""

import re
import subprocess
import sys

import pytest

from tests.support.manual.pages import PAGES
from tests.support.processes import PROJECT

COMMANDS = [
    command.split()
    for page in PAGES
    for command in re.findall(r"`python -m (tests\.[^`]+)`", page.text)
]


@pytest.mark.gate_takes_every(8)
@pytest.mark.parametrize("module", sorted({module for module, *_ in COMMANDS}))
def test_it_has_the_options_that_are_shown(module):
    usage = subprocess.check_output(
        [sys.executable, "-m", module, "--help"], cwd=PROJECT, text=True
    )
    assert "usage: " in usage
    words = {word for command in COMMANDS if command[0] == module for word in command}
    assert [word for word in words if word.startswith("--") and word not in usage] == []
