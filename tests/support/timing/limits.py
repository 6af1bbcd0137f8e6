"""The plugin that raises the product's fixed limits during a system test.

``patience/sitecustomize.py`` has the table of those limits.
"""

import importlib
from functools import cache
from pathlib import Path
from types import ModuleType

import pytest

from tests.support.processes import PROJECT, python_path
from tests.support.timing.patience import sitecustomize

MARKERS = {
    "real_limits": "is about a fixed limit of the product, so all of those keep their values",
    "short_limit": "sets a short limit that a good request or a healthy process must also pass",
    "job_control": "runs a shell that would take a pause of its job for Ctrl-Z",
}
"""The markers of the tests that the pause of a process can fail."""

_patch = pytest.MonkeyPatch()


def pytest_configure(config: pytest.Config) -> None:
    for marker, meaning in MARKERS.items():
        config.addinivalue_line("markers", f"{marker}: {meaning}")


def has_raised_limits(item: pytest.Item) -> bool:
    is_unit_test = item.path.is_relative_to(PROJECT / "tests" / "unit")
    return not is_unit_test and not item.get_closest_marker("real_limits")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Put the tests with real limits last in their file, so that its limits change only once."""
    places = {path: place for place, path in enumerate(dict.fromkeys(item.path for item in items))}
    items.sort(key=lambda item: (places[item.path], not has_raised_limits(item)))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """End the shared fixtures if the next test has other limits, because a cluster keeps the limits
    with which it has started. pytest ends them all after a test that has no next one."""
    if nextitem is None or has_raised_limits(item) == has_raised_limits(nextitem):
        return None
    return item.ihook.pytest_runtest_protocol(item=item, nextitem=None)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item):
    """Raise the limits. A fixture cannot do that, because shared clusters start before it."""
    if has_raised_limits(item):
        _patch.setenv("PYTHONPATH", python_path(Path(sitecustomize.__file__).parent))
        for module in _modules_with_limits():
            sitecustomize.raise_limits(module, _patch.setattr)
    return (yield)


def pytest_runtest_logfinish() -> None:
    _patch.undo()


@cache
def _modules_with_limits() -> list[ModuleType]:
    """Import the modules of the table, except those that need an extra which is not installed."""
    modules = []
    for name in sitecustomize.LIMITS:
        try:
            modules.append(importlib.import_module(f"balancer.{name}"))
        except ModuleNotFoundError as error:
            if error.name.startswith("balancer."):
                raise
    return modules
