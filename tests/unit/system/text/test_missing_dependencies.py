"""The commands that are suggested if pyzmq or msgpack is missing."""

from balancer.system.text import run_and_install_commands
from balancer.system.text.run_and_install_commands import how_to_get_dependencies
from tests.support.processes import PROJECT


def test_a_checkout_gets_a_virtual_environment_that_then_runs_the_program(monkeypatch):
    monkeypatch.chdir(PROJECT / "tests")
    commands = how_to_get_dependencies("-m balancer")
    assert commands.startswith("python3 -m venv .venv && .venv/bin/pip install -e .. ")
    assert commands.endswith(".venv/bin/python -m balancer")


def test_an_installed_package_gets_only_the_missing_packages(monkeypatch, tmp_path):
    monkeypatch.setattr(run_and_install_commands, "_CHECKOUT_SCRIPT", str(tmp_path / "missing"))
    commands = how_to_get_dependencies("-m balancer")
    assert "pyzmq" in commands
    assert "msgpack" in commands
    assert "-m venv" not in commands
