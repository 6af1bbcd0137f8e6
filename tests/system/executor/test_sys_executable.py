"""Executor and Cluster in a program whose ``sys.executable`` is a server, a wrapper or a bundle."""

import sys

import pytest

from tests.system.executor.scripts import output_of

PROGRAM = """
import sys

if __name__ == "__main__":
    sys.executable, sys.frozen = {executable!r}, {is_frozen}
    import os, balancer
    with open("starts", "a") as file:
        file.write("x")
    assert os.path.getsize("starts") < 4
    try:
        if {kind!r} == "Cluster":
            with balancer.Cluster("os.path:expandvars", workers=1) as cluster:
                print(cluster.call("$WRAPPED"))
        else:
            with balancer.Executor(1) as executor:
                print(executor.submit(os.getenv, "WRAPPED").result())
    except Exception as error:
        sys.exit(repr(error))
"""
WRAPPER = f'WRAPPED=yes exec "{sys.executable}" "$@"'
BUNDLE = f'exec "{sys.executable}" main.py "$@"'


def last_line_with(executable, commands, kind="Cluster", is_frozen=False):
    executable.write_text(f"#!/bin/sh\n{commands}\n")
    executable.chmod(0o755)
    code = PROGRAM.format(executable=str(executable), is_frozen=is_frozen, kind=kind)
    return output_of(executable.parent, {"main.py": code}, "main.py").splitlines()[-1]


@pytest.mark.parametrize("kind", ["Cluster", "Executor"])
def test_a_server_must_point_sys_executable_at_a_python(tmp_path, kind):
    error = last_line_with(tmp_path / "uwsgi", "exit 1", kind)
    assert f"sys.executable is '{tmp_path}/uwsgi'" in error
    assert "set py-sys-executable" in error
    assert last_line_with(tmp_path / "wrapper", WRAPPER, kind) == "yes"


@pytest.mark.parametrize(("name", "starts"), [("python-tool", "x"), ("python", "xx")])
def test_a_frozen_program_does_not_start_itself_without_end(tmp_path, name, starts):
    error = last_line_with(tmp_path / name, BUNDLE, is_frozen=True)
    assert "a frozen program (as from PyInstaller) cannot start a Cluster" in error
    assert (tmp_path / "starts").read_text() == starts


def test_a_frozen_program_may_point_sys_executable_at_a_python(tmp_path):
    assert last_line_with(tmp_path / "python3.13t", WRAPPER, is_frozen=True) == "yes"
