"""A suggested command begins with a Python that has the packages of this one."""

import sys

import pytest

from balancer.system.text.run_and_install_commands import _python_as_typed

FRAMEWORK = "/Library/Frameworks/Python.framework/Resources/Python.app/Contents/MacOS/Python"


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [(["python3", "x.py"], "python3"), ([FRAMEWORK, "x.py"], sys.executable), ([], sys.executable)],
    ids=["typed", "framework build", "embedded"],
)
def test_the_python_is_the_typed_one_unless_macos_has_replaced_it(arguments, expected, monkeypatch):
    monkeypatch.setattr(sys, "orig_argv", arguments)
    assert _python_as_typed() == expected
