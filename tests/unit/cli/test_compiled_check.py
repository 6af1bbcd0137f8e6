"""What was compiled is used only while it is what its source says."""

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from balancer.cli import compiled_check
from balancer.cli.arguments import VERSION
from tests.support.cluster import command_here
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

SOURCE = "balancer/core/requests/queue.py"


@pytest.fixture
def copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The project that the check looks at, with one module that was compiled just now."""
    for name in ("pyproject.toml", SOURCE, SOURCE.replace(".py", ".so")):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    monkeypatch.setattr(compiled_check, "_ROOT", str(tmp_path))
    return tmp_path


def change(source: Path, compiled: Path | None = None) -> None:
    at_ns = (compiled or source.with_suffix(".so")).stat().st_mtime_ns + 1_000_000
    os.utime(source, ns=(at_ns, at_ns))


def test_the_version_tells_whether_it_was_compiled(tmp_path: Path) -> None:
    def version() -> str:
        command = [sys.executable, "run_cluster.py", "--version"]
        return subprocess.check_output(command, cwd=tmp_path, text=True, timeout=PATIENCE_S)

    plain = shutil.ignore_patterns("__pycache__", "*.so", "docs")
    shutil.copytree(PROJECT / "balancer", tmp_path / "balancer", ignore=plain)
    shutil.copy(PROJECT / "run_cluster.py", tmp_path)
    assert version() == f"failover-cluster {VERSION}\n"
    (tmp_path / SOURCE).with_suffix(".so").touch()
    assert version() == f"failover-cluster {VERSION}, compiled\n"


def test_a_module_compiled_after_its_last_change_is_accepted(copy: Path) -> None:
    assert compiled_check.complaint() is None


@pytest.mark.parametrize("words", [("--name", "outdated"), ("check",)])
def test_a_source_changed_after_compiling_refuses_the_start(
    copy: Path, words: tuple[str, ...]
) -> None:
    change(copy / SOURCE)
    done = command_here(*words, "no_such_module:f", "--bind", f"ipc://{copy}/socket")
    assert done.returncode == 2
    assert done.stderr == (
        f"run_cluster.py: error: {SOURCE} has changed since it was compiled: "
        f"compile again (see {PROJECT}/balancer/docs/reference/performance.md), "
        f"or find {copy}/balancer -name '*.so' -delete\n"
    )


def test_a_compiled_module_without_its_source_is_reported(copy: Path) -> None:
    (copy / SOURCE).unlink()
    assert compiled_check.complaint().startswith(
        f"{SOURCE} is gone, but not what was compiled from it: "
    )


def test_modules_of_another_python_and_the_shared_library_are_ignored(copy: Path) -> None:
    compiled = (copy / SOURCE).with_suffix(".so")
    compiled.rename(compiled.with_suffix(".cpython-27-any.so"))
    change(copy / SOURCE, compiled.with_suffix(".cpython-27-any.so"))
    (copy / "balancer" / "compiled__mypyc.so").touch()
    assert compiled_check.complaint() is None


def test_a_changed_source_of_the_worker_is_reported(copy: Path) -> None:
    source = copy / "balancer" / "worker" / "sockets" / "inbox.py"
    source.parent.mkdir(parents=True)
    source.touch()
    source.with_suffix(".so").touch()
    change(source)
    assert compiled_check.complaint().startswith("balancer/worker/sockets/inbox.py has changed")


def test_an_installed_package_is_not_checked(copy: Path) -> None:
    """And the files lie there with the dates at which they were unpacked, in any order."""
    change(copy / SOURCE)
    (copy / "pyproject.toml").unlink()
    assert compiled_check.complaint() is None


def test_every_pattern_of_the_compiled_build_matches_a_file() -> None:
    project = tomllib.loads((PROJECT / "pyproject.toml").read_text())
    hook = project["tool"]["hatch"]["build"]["targets"]["wheel"]["hooks"]["mypyc"]
    patterns = hook["include"] + hook["exclude"]
    assert all(list(PROJECT.glob(pattern.lstrip("/"))) for pattern in patterns)
