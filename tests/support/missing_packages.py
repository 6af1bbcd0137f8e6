"""The plugin that leaves out the tests which need a package of the extra ``test`` that is missing.

A file or a test is left out if its import of such a package fails, and one line says so at the end.
With ``--no-skips``, it fails instead.
"""

import importlib
from importlib.util import find_spec

import pytest

MODULES = (
    *("hypothesis", "psutil", "pyte"),
    *("numpy", "rich", "pydantic"),
    *("starlette", "uvicorn", "httptools", "msgspec", "prometheus_client"),
)
"""The modules of the extra ``test`` that tests import."""
INSTALL = "pip install -e '.[test]'"
_REASON = "left out without "


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "needs(*modules): needs them without importing them itself")


def pytest_runtest_setup(item: pytest.Item) -> None:
    for marker in item.iter_markers("needs"):
        for module in marker.args:
            importlib.import_module(module)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    report = yield
    _leave_out_if_missing(report, getattr(report, "call", None), collector)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo):
    report = yield
    _leave_out_if_missing(report, call, item)
    return report


def _leave_out_if_missing(report, call: pytest.CallInfo | None, node) -> None:
    module = call and call.excinfo and _missing_module(call.excinfo.value)
    if module and report.failed and not node.config.option.no_skips:
        report.outcome, report.longrepr = "skipped", (str(node.path), 0, _REASON + module)


def _missing_module(error: BaseException | None) -> str | None:
    """Return the module of the extra whose absence has caused the error, if there is one."""
    while error is not None:
        if isinstance(error, ModuleNotFoundError) and error.name in MODULES:
            return None if find_spec(error.name) else error.name
        error = error.__cause__
    return None


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    skipped = terminalreporter.stats.get("skipped", [])
    left_out = [report for report in skipped if report.longrepr[2].startswith(_REASON)]
    if left_out:
        files = sum(report.when == "collect" for report in left_out)
        modules = sorted({report.longrepr[2].removeprefix(_REASON) for report in left_out})
        terminalreporter.line(
            f"Left out what needs {', '.join(modules)} "
            f"(files: {files}, other tests: {len(left_out) - files}): {INSTALL}"
        )
