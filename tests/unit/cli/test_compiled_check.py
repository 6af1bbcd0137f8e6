"""The command does not start beside compiled modules that an older version has left."""

import shutil
import subprocess
import sys
from importlib.machinery import EXTENSION_SUFFIXES

import pytest

from balancer.cli import compiled_check
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S


@pytest.mark.parametrize(
    ("module", "words"),
    [
        ("requests/queue", ("--name", "outdated")),
        ("requests/queue", ("check",)),
        ("requests/queue", ("worker",)),
        ("pool_settings", ("stop",)),  # the command line itself imports this module
    ],
)
def test_a_compiled_module_refuses_the_start_and_the_named_fix_works(tmp_path, module, words):
    checkout = tmp_path / "my checkout"
    shutil.copytree(PROJECT / "balancer", checkout / "balancer")
    shutil.copy(PROJECT / "run_cluster.py", checkout)
    name = f"balancer/core/{module}{EXTENSION_SUFFIXES[0]}"
    (checkout / name).touch()
    command = [
        sys.executable,
        "run_cluster.py",
        *words,
        "absent:f",
        "--bind",
        f"ipc://{tmp_path}/s",
    ]
    done = subprocess.run(command, cwd=checkout, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 2
    assert done.stderr.startswith(f"run_cluster.py: error: {name} was compiled by an older version")
    subprocess.run(done.stderr.partition("delete them: ")[2], shell=True, check=True)
    assert not (checkout / name).exists()


@pytest.mark.parametrize(
    ("name", "is_refused"), [("a.so", True), ("a.cpython-27-any.so", False), ("a.py", False)]
)
def test_only_what_this_python_would_import_counts(tmp_path, monkeypatch, name, is_refused):
    monkeypatch.setattr(compiled_check, "_PACKAGE", str(tmp_path))
    (tmp_path / name).touch()
    assert (compiled_check.complaint() is not None) == is_refused
