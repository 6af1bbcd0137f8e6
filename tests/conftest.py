"""For all tests: signals mean what they mean at a terminal, and what takes long begins first."""

import contextlib
import gc
import importlib
import os
import signal
import sys
from pathlib import Path

import pytest

from balancer.cli import compiled_check

# The tests start a thousand processes. Without the files that this variable forbids, each of them
# would compile every module that it imports.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

# A shell ignores SIGINT for what it starts with "&", nohup ignores SIGHUP, and both are inherited.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, signal.SIG_DFL)

RUNNERS = 4
"""Most tests wait for processes, so more of them than cores fit side by side."""

LONG_FILES = (
    "tests/manual/test_examples.py",
    "tests/house/test_style.py",
    "tests/packaging/",
    "tests/simulation/test_simulation.py",
    "tests/chaos/",
    "tests/cluster/",
)
"""The longest first: what begins last is waited for by everybody who has nothing left to do."""


def pytest_configure() -> None:
    complaint = compiled_check.complaint()
    if complaint is not None:
        pytest.exit(complaint, returncode=2)


@pytest.hookimpl(tryfirst=True)  # before the plugin xdist looks at these options
def pytest_cmdline_main(config: pytest.Config) -> None:
    """Run tests side by side, unless the command line says something else.

    This is no option in pyproject.toml: it would need the plugin in each environment, even for a
    test that a user writes in this folder.
    """
    options = config.option
    is_runner = hasattr(config, "workerinput")  # such a process gets its tests from another one
    if not is_runner and options.numprocesses is None and not options.usepdb:
        options.numprocesses, options.dist, options.loadscopereorder = RUNNERS, "loadfile", False


def pytest_sessionstart(session: pytest.Session) -> None:
    """Import a part of the test files, in each runner another one.

    All runners import all files. If they began with the same one, each would compile it, which
    takes longer than anything else before the first test.
    """
    number, runners = (os.environ.get(f"PYTEST_XDIST_WORKER{end}") for end in ("", "_COUNT"))
    if number is None or runners is None or session.config.args != ["tests"]:
        return
    files = sorted(Path(__file__).parent.rglob("test_*.py"))
    begin, end = (len(files) * (int(number[2:]) + i) // int(runners) for i in (0, 1))
    for file in files[begin:end]:
        name = ".".join(file.relative_to(session.config.rootpath).with_suffix("").parts)
        # The collection fails again in the same way, and reports it.
        with contextlib.suppress(Exception):
            importlib.import_module(name)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=_rank)


def _rank(item: pytest.Item) -> int:
    ranks = (rank for rank, path in enumerate(LONG_FILES) if item.nodeid.startswith(path))
    return next(ranks, len(LONG_FILES))


def pytest_collection_finish() -> None:
    # Some tests collect garbage hundreds of times, and need not look through 4,000 tests for it.
    gc.collect()
    gc.freeze()
